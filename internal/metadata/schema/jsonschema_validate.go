package schema

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
	"golang.org/x/text/language"
	"golang.org/x/text/message"
)

const (
	// maxSchemaHops limits the subschemas that are applied inside one another.
	maxSchemaHops = 8 * MaxRecordDepth
	// maxDetailedSteps limits a validation in which the library keeps an error for each failed step.
	maxDetailedSteps = 10_000
	// maxPairSteps limits the steps that a validation gets beyond those in proportion to its input.
	maxPairSteps = 1 << 22
)

var errTooComplex = errors.New("the value needs too much work to check against this schema")

// validateJSON validates a value after charging the work to steps. A violation is a *FieldError;
// any other error means that the value could not be checked.
func validateJSON(s *jsonschema.Schema, value any, steps *int) error {
	before, w := *steps, validationWork{steps: steps}
	if w.apply(s, value, 0); w.err != nil {
		return w.err
	}
	if before-*steps > maxDetailedSteps {
		if satisfies(s, value) {
			return nil
		}
		return locateViolation(s, value, steps)
	}
	err := s.Validate(value)
	if violation, ok := errors.AsType[*jsonschema.ValidationError](err); ok {
		return explainViolation(violation, value)
	}
	return err
}

// satisfies validates a value without collecting errors, which the library omits inside "not".
func satisfies(s *jsonschema.Schema, value any) bool {
	return (&jsonschema.Schema{DraftVersion: s.DraftVersion, Not: s}).Validate(value) != nil
}

// locateViolation looks for the member or element that makes a large value invalid.
func locateViolation(s *jsonschema.Schema, value any, steps *int) *FieldError {
	check := func(s *jsonschema.Schema, value any) (violation *FieldError) {
		if s == rejectAll {
			return fieldErrorf("unknown field")
		}
		if s != nil && *steps > 0 {
			violation, _ = errors.AsType[*FieldError](validateJSON(s, value, steps))
		}
		return violation
	}
	for _, part := range allOf(s) {
		switch value := value.(type) {
		case []any:
			for i, element := range value {
				if err := check(itemSchema(part, i), element); err != nil {
					return err.inElement(i)
				}
			}
		case map[string]any:
			for _, name := range part.Required {
				if _, ok := value[name]; !ok {
					return fieldErrorf("missing required field").inMember(name)
				}
			}
			for name, member := range value {
				for _, sub := range propertySchemas(part, name) {
					if err := check(sub, member); err != nil {
						return err.inMember(name)
					}
				}
			}
		}
	}
	return fieldErrorf("the value does not match its schema")
}

// validationWork visits every pair of subschema and value that validation can visit. A few lines
// of allOf and $ref take exponential time, and the library cannot be interrupted.
type validationWork struct {
	steps *int // remaining
	err   error
}

func (w *validationWork) charge(steps int) {
	if *w.steps -= steps; *w.steps < 0 && w.err == nil {
		w.err = errTooComplex
	}
}

func (w *validationWork) apply(s *jsonschema.Schema, value any, hops int) {
	if s == nil || w.err != nil {
		return
	}
	w.charge(1)
	switch {
	case hops > maxSchemaHops:
		w.err = errTooComplex
	case s.DynamicRef != nil || s.RecursiveRef != nil:
		w.err = errors.New("validation with $dynamicRef or $recursiveRef is not supported")
	}
	if w.err != nil || allowedTypes(s)&typeOf(value) == 0 {
		return
	}
	if s.Enum != nil {
		w.charge(len(s.Enum.Values) / 16)
	}
	if s.UniqueItems || s.Const != nil || s.Enum != nil {
		w.charge(countValues(value))
	}
	hops++
	for _, list := range [][]*jsonschema.Schema{{s.Ref, s.Not, s.If, s.Then, s.Else}, s.AllOf, s.AnyOf, s.OneOf} {
		for _, sub := range list {
			w.apply(sub, value, hops)
		}
	}
	switch value := value.(type) {
	case json.Number:
		w.charge(len(value) / 16)
	case string:
		w.charge(len(value) / 64)
		w.match(s.Pattern, value)
	case []any:
		w.charge(len(value) / 16)
		for i, element := range value {
			for _, sub := range []*jsonschema.Schema{itemSchema(s, i), s.Contains, s.UnevaluatedItems} {
				w.apply(sub, element, hops)
			}
		}
	case map[string]any:
		w.applyToObject(s, value, hops)
	}
}

func (w *validationWork) applyToObject(s *jsonschema.Schema, object map[string]any, hops int) {
	w.charge((len(object) + len(s.Required) + len(s.Dependencies) + len(s.DependentRequired) + len(s.DependentSchemas)) / 4)
	for name, member := range object {
		for p := range s.PatternProperties {
			w.match(p, name)
		}
		if w.err != nil {
			return
		}
		for _, sub := range propertySchemas(s, name) {
			w.apply(sub, member, hops)
		}
		w.apply(s.UnevaluatedProperties, member, hops)
		w.apply(s.PropertyNames, name, hops)
		required, dependent := dependency(s, name)
		w.charge(len(required) / 4)
		for _, sub := range dependent {
			w.apply(sub, object, hops)
		}
	}
}

func (w *validationWork) match(re jsonschema.Regexp, s string) {
	if p, ok := re.(*pattern); ok {
		w.charge(1 + p.size*len(s)/256)
		if p.compiled == nil {
			w.err = fmt.Errorf("validation with pattern %q is not supported: it needs more than RE2 syntax", abbreviate(p.source, 100))
		}
	}
}

func countValues(value any) int {
	n := 1
	switch value := value.(type) {
	case map[string]any:
		for _, member := range value {
			n += countValues(member)
		}
	case []any:
		for _, element := range value {
			n += countValues(element)
		}
	}
	return n
}

var english = message.NewPrinter(language.English)

// explainViolation reports one cause. Among alternatives it picks the one that got furthest into
// the value, which is most likely the one that the author meant.
func explainViolation(violation *jsonschema.ValidationError, value any) *FieldError {
	cause := deepestCause(violation)
	location, reason := cause.InstanceLocation, ""
	switch k := cause.ErrorKind.(type) {
	case *kind.AdditionalProperties:
		location, reason = append(slices.Clip(location), slices.Min(k.Properties)), "unknown field"
	case *kind.Required:
		location, reason = append(slices.Clip(location), k.Missing[0]), "missing required field"
	default:
		reason = abbreviate(strings.ReplaceAll(k.LocalizedString(english), jsonBase, ""), 300)
	}
	path := "$"
	for _, step := range location {
		if array, ok := value.([]any); ok {
			i, _ := strconv.Atoi(step)
			path, value = path+"["+step+"]", array[i]
		} else {
			object, _ := value.(map[string]any)
			path, value = path+memberStep(step), object[step]
		}
	}
	return &FieldError{Path: path, Reason: reason}
}

func deepestCause(e *jsonschema.ValidationError) *jsonschema.ValidationError {
	if _, ok := e.ErrorKind.(*kind.PropertyNames); ok {
		return e // its causes have locations in the name, not in the value
	}
	progress := func(e *jsonschema.ValidationError) int {
		if _, ok := e.ErrorKind.(*kind.Type); ok {
			return 2 * len(e.InstanceLocation)
		}
		return 2*len(e.InstanceLocation) + 1
	}
	best := e
	for i, cause := range e.Causes {
		cause = deepestCause(cause)
		// The library visits members in random order, so ties are broken by location.
		ahead := progress(cause) - progress(best)
		if i == 0 || ahead > 0 || ahead == 0 && slices.Compare(cause.InstanceLocation, best.InstanceLocation) < 0 {
			best = cause
		}
	}
	return best
}
