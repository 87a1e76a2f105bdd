package schema

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// A reader is compatible with a writer if it accepts every value that the writer accepts. Deciding
// this is infeasible in general, so the check looks for a proof and rejects a change without one:
//
//  1. The writer is a list of schemas that all hold. Ignoring one of its keywords is always safe.
//  2. The writer is split into cases: by type, by listed value, and by branch of anyOf or oneOf.
//  3. In each case, every keyword of the reader must follow from a keyword of the writer.
//  4. A pair of schemas that recurs inside a member or an element is assumed to be compatible. That
//     is an induction over the size of the value.
//
// As in Confluent's registry, three changes pass without a proof: a new "format", a newly required
// property with a default, and branches of a "oneOf" that are different objects but may overlap.

const (
	maxProofSteps = 1 << 20
	errUnprovable = "the schemas are too complex to prove their compatibility"
)

func jsonIncompatibilities(reader, writer *jsonschema.Schema) []string {
	p := prover{steps: maxProofSteps, assumed: map[string]bool{}}
	err := p.accepts(reader, allOf(writer))
	switch {
	case p.exhausted():
		return []string{errUnprovable}
	case err != nil:
		return []string{err.Error()}
	}
	return nil
}

// conjunction is a list of schemas that all hold, closed under $ref and allOf.
type conjunction []*jsonschema.Schema

func allOf(schemas ...*jsonschema.Schema) conjunction { return conjunction(nil).and(schemas...) }

func (c conjunction) and(schemas ...*jsonschema.Schema) conjunction {
	c = slices.Clip(c)
	for queue := slices.Clone(schemas); len(queue) > 0 && len(c) < maxSchemaHops; queue = queue[1:] {
		if s := queue[0]; s != nil && !slices.Contains(c, s) {
			c = append(c, s)
			queue = append(append(queue, s.Ref), s.AllOf...)
		}
	}
	return c
}

func (c conjunction) types() jsonTypes {
	types := jsonAny
	for _, s := range c {
		types &= allowedTypes(s)
	}
	return types
}

func (c conjunction) any(f func(*jsonschema.Schema) bool) bool { return slices.ContainsFunc(c, f) }

func (c conjunction) property(name string) (member conjunction) {
	for _, s := range c {
		if !hasUnsupportedPattern(s) {
			member = member.and(propertySchemas(s, name)...)
		}
	}
	return member
}

func (c conjunction) enumeration() ([]any, bool) {
	for _, s := range c {
		if values, ok := enumeration(s); ok {
			return values, true
		}
	}
	return nil, false
}

func hasUnsupportedPattern(s *jsonschema.Schema) bool {
	for re := range s.PatternProperties {
		if re.(*pattern).compiled == nil {
			return true
		}
	}
	return false
}

type prover struct {
	steps   int // remaining
	hops    int
	assumed map[string]bool // pairs that are proven, or being proven
	order   []string        // the keys of assumed
}

func (p *prover) exhausted() bool { return p.steps < 0 }

// accepts returns nil if r accepts every value of w. The reason has the path of the value.
func (p *prover) accepts(r *jsonschema.Schema, w conjunction) *FieldError {
	for t := jsonNull; t <= jsonObject; t <<= 1 {
		if err := p.acceptsType(r, w, t); err != nil {
			return err
		}
	}
	return nil
}

// acceptsInside is accepts for a member or an element.
func (p *prover) acceptsInside(r *jsonschema.Schema, w conjunction) *FieldError {
	key := fmt.Sprintf("%p", r)
	for _, s := range w {
		key += fmt.Sprintf("%p", s)
	}
	if p.steps -= 1 + len(w); p.assumed[key] {
		return nil
	}
	before := len(p.order)
	p.assumed[key], p.order = true, append(p.order, key)
	err := p.accepts(r, w)
	if err != nil { // later proofs may rest on this assumption
		for _, key := range p.order[before:] {
			delete(p.assumed, key)
		}
		p.order = p.order[:before]
	}
	return err
}

// acceptsType is accepts for the values of one type.
func (p *prover) acceptsType(r *jsonschema.Schema, w conjunction, t jsonTypes) *FieldError {
	if r == nil || w.types()&t == 0 {
		return nil
	}
	p.steps -= 1 + len(w)
	if p.hops++; p.hops > maxSchemaHops {
		p.steps = -1
	}
	defer func() { p.hops-- }()
	if p.exhausted() {
		return fieldErrorf("too complex")
	}
	if values, ok := w.enumeration(); ok {
		return p.acceptsValues(r, w, t, values)
	}
	err := p.keywords(r, w, t)
	if err == nil {
		return nil
	}
	for _, s := range w {
		for _, branches := range [][]*jsonschema.Schema{s.AnyOf, s.OneOf} {
			p.steps -= len(branches)
			if len(branches) == 0 || w.any(func(s *jsonschema.Schema) bool { return slices.Contains(branches, s) }) {
				continue // already split
			}
			for _, branch := range branches {
				if err := p.acceptsType(r, w.and(branch), t); err != nil {
					return err
				}
			}
			return nil
		}
	}
	return err
}

func (p *prover) acceptsValues(r *jsonschema.Schema, w conjunction, t jsonTypes, values []any) *FieldError {
	listed := map[string]bool{} // spares a search of the reader's enum for each value
	if r.Enum != nil && slices.ContainsFunc(values, func(v any) bool { return typeOf(v) == t }) {
		p.steps -= len(r.Enum.Values)
		for _, value := range r.Enum.Values {
			listed[marshalTree(value)] = true
		}
	}
	unlisted := *r
	unlisted.Enum = nil
	for _, value := range values {
		if p.steps--; typeOf(value) != t {
			continue
		}
		reader := r
		if listed[marshalTree(value)] {
			reader = &unlisted
		}
		if validateJSON(reader, value, &p.steps) != nil && !p.excludes(w, value) {
			return fieldErrorf("the writer allows %s, but the reader does not", abbreviate(marshalTree(value), 50))
		}
	}
	return nil
}

// excludes reports whether the value is known to violate one of the schemas.
func (p *prover) excludes(c conjunction, value any) bool {
	return c.any(func(s *jsonschema.Schema) bool {
		_, violated := errors.AsType[*FieldError](validateJSON(s, value, &p.steps))
		return violated
	})
}

func stricter(keyword string) *FieldError {
	return fieldErrorf("the reader's %q does not follow from the writer's schema", keyword)
}

// keywords proves each keyword of r.
func (p *prover) keywords(r *jsonschema.Schema, w conjunction, t jsonTypes) *FieldError {
	closed := p.evaluated(r, t)
	switch {
	case allowedTypes(r)&t == 0:
		return fieldErrorf("the writer allows %s, but the reader does not", jsonTypeNames[t])
	case r.Const != nil || r.Enum != nil:
		return fieldErrorf("the reader allows only listed values, but the writer allows others")
	case r.DynamicRef != nil || r.RecursiveRef != nil,
		closed.UnevaluatedProperties != nil && t == jsonObject, closed.UnevaluatedItems != nil && t == jsonArray:
		return fieldErrorf("compatibility cannot be proven with dynamic references, or with unevaluatedProperties or unevaluatedItems beside conditions")
	}
	written := slices.Clone(w)
	for i, s := range w {
		written[i] = p.evaluated(s, t)
	}
	var err *FieldError
	switch t {
	case jsonInteger, jsonFraction:
		err = numberKeywords(r, w, t)
	case jsonString:
		err = stringKeywords(r, w)
	case jsonArray:
		err = p.arrayKeywords(closed, written)
	case jsonObject:
		err = p.objectKeywords(closed, written)
	}
	if err != nil {
		return err
	}
	return p.combinators(r, w, t)
}

// evaluated returns s with "unevaluatedProperties" or "unevaluatedItems" expressed by other keywords,
// if the evaluated members or elements do not depend on the value. Otherwise it returns s.
func (p *prover) evaluated(s *jsonschema.Schema, t jsonTypes) *jsonschema.Schema {
	if (t != jsonObject || s.UnevaluatedProperties == nil) && (t != jsonArray || s.UnevaluatedItems == nil) {
		return s
	}
	parts, closed := allOf(s), *s
	if len(parts) >= maxSchemaHops || t == jsonArray && len(parts) > 1 || parts.any(func(s *jsonschema.Schema) bool {
		return len(s.AnyOf)+len(s.OneOf)+len(s.DependentSchemas)+len(s.Dependencies) > 0 || s.If != nil || s.Contains != nil ||
			s.DynamicRef != nil || s.RecursiveRef != nil
	}) {
		return s
	}
	closed.UnevaluatedProperties, closed.UnevaluatedItems = nil, nil
	if first, rest := tupleItems(s); t == jsonArray {
		closed.Items, closed.PrefixItems, closed.Items2020 = nil, first, cmp.Or(rest, s.UnevaluatedItems)
		return &closed
	}
	closed.Properties, closed.PatternProperties = map[string]*jsonschema.Schema{}, map[jsonschema.Regexp]*jsonschema.Schema{}
	closed.AdditionalProperties = s.UnevaluatedProperties
	for _, part := range slices.Backward(parts) { // all of them hold, and the keywords of s take precedence
		p.steps -= len(part.Properties) + len(part.PatternProperties)
		maps.Copy(closed.Properties, part.Properties)
		maps.Copy(closed.PatternProperties, part.PatternProperties)
		if part.AdditionalProperties != nil || part != s && part.UnevaluatedProperties != nil { // nothing is left
			closed.Properties, closed.PatternProperties, closed.AdditionalProperties = s.Properties, s.PatternProperties, s.AdditionalProperties
			break
		}
	}
	return &closed
}

func (p *prover) combinators(r *jsonschema.Schema, w conjunction, t jsonTypes) *FieldError {
	for _, part := range append([]*jsonschema.Schema{r.Ref}, r.AllOf...) {
		if err := p.acceptsType(part, w, t); err != nil {
			return err
		}
	}
	if len(r.AnyOf) > 0 {
		if _, err := p.acceptingBranch(r.AnyOf, w, t); err != nil {
			return err
		}
	}
	if len(r.OneOf) > 0 && !w.any(func(s *jsonschema.Schema) bool { return slices.EqualFunc(r.OneOf, s.OneOf, p.equivalent) }) {
		accepting, err := p.acceptingBranch(r.OneOf, w, t)
		if err != nil {
			return err
		}
		for i, other := range r.OneOf {
			if i != accepting && !p.disjoint(allOf(other), w, t) && !p.isOtherObject(other, w, t) {
				return fieldErrorf(`a value may match both branch %d and branch %d of the reader's "oneOf"`, accepting, i)
			}
		}
	}
	if r.Not != nil && !p.disjoint(allOf(r.Not), w, t) && !w.any(func(s *jsonschema.Schema) bool {
		return s.Not != nil && p.acceptsType(s.Not, allOf(r.Not), t) == nil
	}) {
		return stricter("not")
	}
	if r.If == nil {
		return nil
	}
	then, otherwise := w.and(r.If), w
	for _, s := range w {
		if s.If != nil && p.equivalent(r.If, s.If) {
			then, otherwise = then.and(s.Then), otherwise.and(s.Else)
		}
	}
	if err := p.acceptsType(r.Then, then, t); err != nil {
		return err
	}
	return p.acceptsType(r.Else, otherwise, t)
}

// isOtherObject reports whether a branch describes an object with properties, but not all those of w.
func (p *prover) isOtherObject(branch *jsonschema.Schema, w conjunction, t jsonTypes) bool {
	parts := allOf(branch)
	return parts.types() == jsonObject && parts.any(func(s *jsonschema.Schema) bool { return len(s.Properties) > 0 }) &&
		p.acceptsType(branch, w, t) != nil
}

// acceptingBranch returns a branch that accepts all of w, or else the most specific reason.
func (p *prover) acceptingBranch(branches []*jsonschema.Schema, w conjunction, t jsonTypes) (int, *FieldError) {
	var reason *FieldError
	for i, branch := range branches {
		err := p.acceptsType(branch, w, t)
		if err == nil {
			return i, nil
		}
		if reason == nil || allOf(branch).types()&t != 0 && len(err.Path) >= len(reason.Path) {
			reason = err
		}
	}
	return 0, reason
}

func (p *prover) equivalent(a, b *jsonschema.Schema) bool {
	return p.accepts(a, allOf(b)) == nil && p.accepts(b, allOf(a)) == nil
}

// disjoint reports whether no value of type t satisfies both a and b: because of their types, their
// listed values, or a required member that tells them apart.
func (p *prover) disjoint(a, b conjunction, t jsonTypes) bool {
	both := a.and(b...)
	if both.types()&t == 0 || p.unsatisfiable(both) {
		return true
	}
	return t == jsonObject && both.any(func(s *jsonschema.Schema) bool {
		return slices.ContainsFunc(s.Required, func(name string) bool { return !p.exhausted() && p.unsatisfiable(both.property(name)) })
	})
}

func (p *prover) unsatisfiable(c conjunction) bool {
	p.steps -= 1 + len(c)
	values, listed := c.enumeration()
	return c.types() == 0 || listed && !slices.ContainsFunc(values, func(v any) bool { return !p.excludes(c, v) })
}

func numberKeywords(r *jsonschema.Schema, w conjunction, t jsonTypes) *FieldError {
	// within reports whether the writer's bound is inside the reader's. inward is 1 for a lower
	// bound and -1 for an upper one.
	within := func(reader, writer *big.Rat, inward int, strictly bool) bool {
		return writer != nil && (writer.Cmp(reader) == inward || !strictly && writer.Cmp(reader) == 0)
	}
	for _, bound := range []struct {
		keyword   string
		value     *big.Rat
		inward    int
		exclusive bool
	}{
		{"minimum", r.Minimum, 1, false}, {"exclusiveMinimum", r.ExclusiveMinimum, 1, true},
		{"maximum", r.Maximum, -1, false}, {"exclusiveMaximum", r.ExclusiveMaximum, -1, true},
	} {
		if bound.value != nil && !w.any(func(s *jsonschema.Schema) bool {
			inclusive, exclusive := s.Minimum, s.ExclusiveMinimum
			if bound.inward < 0 {
				inclusive, exclusive = s.Maximum, s.ExclusiveMaximum
			}
			return within(bound.value, inclusive, bound.inward, bound.exclusive) || within(bound.value, exclusive, bound.inward, false)
		}) {
			return stricter(bound.keyword)
		}
	}
	divides := func(n *big.Rat) bool { return n != nil && new(big.Rat).Quo(n, r.MultipleOf).IsInt() }
	if r.MultipleOf != nil && !(t == jsonInteger && divides(big.NewRat(1, 1))) &&
		!w.any(func(s *jsonschema.Schema) bool { return divides(s.MultipleOf) }) {
		return stricter("multipleOf")
	}
	return nil
}

// countKeywords proves a pair of keywords such as minLength and maxLength.
func countKeywords(r *jsonschema.Schema, w conjunction, noun string, bounds func(*jsonschema.Schema) (low, high *int)) *FieldError {
	low, high := bounds(r)
	if low != nil && *low > 0 && !w.any(func(s *jsonschema.Schema) bool { n, _ := bounds(s); return n != nil && *n >= *low }) {
		return stricter("min" + noun)
	}
	if high != nil && !w.any(func(s *jsonschema.Schema) bool { _, n := bounds(s); return n != nil && *n <= *high }) {
		return stricter("max" + noun)
	}
	return nil
}

func stringKeywords(r *jsonschema.Schema, w conjunction) *FieldError {
	if r.Pattern != nil && !w.any(func(s *jsonschema.Schema) bool { return s.Pattern != nil && s.Pattern.String() == r.Pattern.String() }) {
		return stricter("pattern")
	}
	if r.Format != nil && w.any(func(s *jsonschema.Schema) bool { return s.Format != nil && s.Format.Name != r.Format.Name }) {
		return stricter("format")
	}
	return countKeywords(r, w, "Length", func(s *jsonschema.Schema) (low, high *int) { return s.MinLength, s.MaxLength })
}

func (p *prover) arrayKeywords(r *jsonschema.Schema, w conjunction) *FieldError {
	if r.UniqueItems && !w.any(func(s *jsonschema.Schema) bool { return s.UniqueItems }) {
		return stricter("uniqueItems")
	}
	same := func(a, b *int) bool { return a == b || a != nil && b != nil && *a == *b }
	if r.Contains != nil && !w.any(func(s *jsonschema.Schema) bool {
		return s.Contains != nil && same(r.MinContains, s.MinContains) && same(r.MaxContains, s.MaxContains) &&
			p.acceptsInside(r.Contains, allOf(s.Contains)) == nil && p.acceptsInside(s.Contains, allOf(r.Contains)) == nil
	}) {
		return stricter("contains")
	}
	longest := 0
	for _, s := range append(conjunction{r}, w...) {
		first, _ := tupleItems(s)
		longest = max(longest, len(first))
	}
	for i := range longest + 1 { // the last index stands for all further ones
		var element conjunction
		for _, s := range w {
			element = element.and(itemSchema(s, i))
		}
		if err := p.acceptsInside(itemSchema(r, i), element); err != nil {
			return err.inElement(i)
		}
	}
	return countKeywords(r, w, "Items", func(s *jsonschema.Schema) (low, high *int) { return s.MinItems, s.MaxItems })
}

func (p *prover) objectKeywords(r *jsonschema.Schema, w conjunction) *FieldError {
	required := map[string]bool{}
	for i := 0; i < len(w) && len(r.Required) > 0; i++ {
		p.steps -= len(w[i].Required)
		for _, name := range w[i].Required {
			required[name] = true
		}
	}
	for _, name := range r.Required {
		if p.steps--; !required[name] && !allOf(r.Properties[name]).any(func(s *jsonschema.Schema) bool { return s.Default != nil }) {
			return fieldErrorf("the reader requires this field, but the writer does not").inMember(name)
		}
	}
	if err := p.namedProperties(r, w); err != nil {
		return err
	}
	if err := p.otherProperties(r, w); err != nil {
		return err
	}
	if r.PropertyNames != nil && !w.any(func(s *jsonschema.Schema) bool {
		return p.acceptsType(r.PropertyNames, allOf(s.PropertyNames), jsonString) == nil
	}) {
		return stricter("propertyNames")
	}
	if err := p.dependencies(r, w); err != nil {
		return err
	}
	return countKeywords(r, w, "Properties", func(s *jsonschema.Schema) (low, high *int) { return s.MinProperties, s.MaxProperties })
}

// namedProperties proves the members that either schema names.
func (p *prover) namedProperties(r *jsonschema.Schema, w conjunction) *FieldError {
	if hasUnsupportedPattern(r) {
		return fieldErrorf(`compatibility cannot be proven with "patternProperties" that need more than RE2 syntax`)
	}
	names := slices.Collect(maps.Keys(r.Properties))
	patterns := len(r.PatternProperties)
	for _, s := range w {
		names = slices.AppendSeq(names, maps.Keys(s.Properties))
		patterns += len(s.PatternProperties)
	}
	if p.steps -= len(names) * (1 + patterns); p.exhausted() {
		return fieldErrorf("too complex")
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		written := w.property(name)
		for _, member := range propertySchemas(r, name) {
			switch err := p.acceptsInside(member, written); {
			case err == nil:
			case member == rejectAll:
				return fieldErrorf(`the writer has this field, but the reader has "additionalProperties": false`).inMember(name)
			case len(written) == 0:
				return fieldErrorf(`the reader constrains this field, but the writer allows any value in it because it lacks "additionalProperties": false`).inMember(name)
			default:
				return err.inMember(name)
			}
		}
	}
	return nil
}

// otherProperties proves the members that neither schema names.
func (p *prover) otherProperties(r *jsonschema.Schema, w conjunction) *FieldError {
	// covers proves target for the members that match a pattern of the reader, or none if it is nil.
	covers := func(target *jsonschema.Schema, matched jsonschema.Regexp) bool {
		return p.acceptsInside(target, nil) == nil || w.any(func(s *jsonschema.Schema) bool {
			p.steps -= len(s.PatternProperties)
			if same := patternProperty(s, matched); same != nil {
				return p.acceptsInside(target, allOf(same)) == nil
			}
			for re, member := range s.PatternProperties {
				p.steps -= len(r.PatternProperties)
				if p.exhausted() || (matched != nil || patternProperty(r, re) == nil) && p.acceptsInside(target, allOf(member)) != nil {
					return false
				}
			}
			return p.acceptsInside(target, allOf(asSchema(s.AdditionalProperties))) == nil
		})
	}
	for re, member := range r.PatternProperties {
		if !covers(member, re) {
			return stricter("patternProperties")
		}
	}
	if !covers(asSchema(r.AdditionalProperties), nil) {
		return stricter("additionalProperties")
	}
	return nil
}

// patternProperty returns the schema that s has for the same pattern, or nil.
func patternProperty(s *jsonschema.Schema, re jsonschema.Regexp) *jsonschema.Schema {
	for own, member := range s.PatternProperties {
		if re != nil && own.String() == re.String() {
			return member
		}
	}
	return nil
}

func (p *prover) dependencies(r *jsonschema.Schema, w conjunction) *FieldError {
	names := slices.Collect(maps.Keys(r.Dependencies))
	names = slices.AppendSeq(names, maps.Keys(r.DependentRequired))
	for _, name := range slices.AppendSeq(names, maps.Keys(r.DependentSchemas)) {
		if p.steps -= 1 + len(w); w.property(name).types() == 0 {
			continue
		}
		present := w // the writer's objects that have the member
		for _, s := range w {
			required, schemas := dependency(s, name)
			present = present.and(append(schemas, &jsonschema.Schema{Required: required})...)
		}
		required, schemas := dependency(r, name)
		for _, s := range append(schemas, &jsonschema.Schema{Required: required}) {
			if p.acceptsType(s, present, jsonObject) != nil {
				return stricter("dependencies")
			}
		}
	}
	return nil
}
