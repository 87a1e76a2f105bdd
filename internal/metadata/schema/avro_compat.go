package schema

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// avroIncompatibilities applies the rules of Avro's Java library. It also rejects what those let
// through although a reader would fail, or take a stored number for another value.
func avroIncompatibilities(reader, writer *avroType) []string {
	c := avroComparison{steps: 16 * maxProofSteps, assumed: map[[2]*avroType]bool{}}
	switch err := c.reads(reader, writer); {
	case c.steps < 0:
		return []string{errUnprovable}
	case err != nil:
		return []string{err.Error()}
	}
	return nil
}

type avroComparison struct {
	steps   int                   // remaining
	assumed map[[2]*avroType]bool // pairs of named types that are compatible, or being compared
	order   [][2]*avroType        // the keys of assumed
}

func avroMismatch(r, w *avroType, reason string) error {
	return fmt.Errorf("%s (reader: %s, writer: %s)", reason, r.describe(), w.describe())
}

// reads returns nil if r can read every value of w.
func (c *avroComparison) reads(r, w *avroType) error {
	switch c.steps -= 1 + len(r.fields) + len(w.symbols); {
	case c.steps < 0:
		return errors.New(errUnprovable)
	case w.kind == "union":
		for _, branch := range w.branches {
			if err := c.reads(r, branch); err != nil {
				return err
			}
		}
		return nil
	case r.kind == "union":
		return c.unionReads(r, w)
	case !r.matches(w):
		return avroMismatch(r, w, "the types do not match")
	case r.declaresDecimal && w.declaresDecimal && r.scale != w.scale:
		return fmt.Errorf("the scale of a decimal differs, which changes its values (reader: %d, writer: %d)", r.scale, w.scale)
	case r.isTime() && w.isTime() && avroTimes[r.logical].unit != avroTimes[w.logical].unit:
		return avroMismatch(r, w, "the unit of a time differs, which changes its values")
	case r.size != w.size:
		return fmt.Errorf("the size of fixed %s differs (reader: %d, writer: %d)", r.name, r.size, w.size)
	case r.element != nil:
		return c.reads(r.element, w.element)
	case !r.isNamed():
		return nil
	}
	pair, before := [2]*avroType{r, w}, len(c.order)
	if c.assumed[pair] {
		c.steps += len(r.fields) + len(w.symbols)
		return nil
	}
	c.assumed[pair], c.order = true, append(c.order, pair)
	err := c.members(r, w)
	if err != nil { // later results may rest on this assumption
		for _, pair := range c.order[before:] {
			delete(c.assumed, pair)
		}
		c.order = c.order[:before]
	}
	return err
}

// unionReads uses the branch with the writer's name if there is one, as a reader does.
func (c *avroComparison) unionReads(r, w *avroType) (err error) {
	if i, ok := r.index[w.name]; ok && r.branches[i].kind == w.kind {
		return c.reads(r.branches[i], w)
	}
	for _, branch := range r.branches {
		if c.steps -= 1 + len(branch.aliases); c.steps >= 0 && branch.matches(w) {
			if err = c.reads(branch, w); err == nil || !w.isNamed() {
				return err
			}
		}
	}
	if err == nil {
		err = avroMismatch(r, w, "the reader's union has no branch for the writer's type")
	}
	return err
}

func (c *avroComparison) members(r, w *avroType) error {
	for _, symbol := range w.symbols {
		if _, ok := r.index[symbol]; !ok && !r.hasDefaultSymbol {
			return fmt.Errorf("the reader's enum %s has no default and lacks the symbol %.100s", r.name, symbol)
		}
	}
	for _, f := range r.fields {
		var sources []int
		c.steps -= len(f.aliases)
		for _, name := range append([]string{f.name}, f.aliases...) {
			if i, ok := w.index[name]; ok {
				sources = append(sources, i)
			}
		}
		var err error
		switch {
		case len(sources) > 0 && slices.Min(sources) != slices.Max(sources):
			err = errors.New("reader field matches several writer fields through its aliases")
		case len(sources) > 0:
			err = c.reads(f.typ, w.fields[sources[0]].typ)
		case f.defaultValue == nil:
			err = errors.New("reader field has no default and is missing from writer schema")
		case !f.canDefault:
			err = errors.New("reader field has an invalid default and is missing from writer schema")
		}
		if err != nil {
			return fmt.Errorf("%.100s: %s", f.name, abbreviate(err.Error(), 1000))
		}
	}
	return nil
}

// avroPromotions lists the other types that a type can read.
var avroPromotions = map[string][]string{
	"long": {"int"}, "float": {"int", "long"}, "double": {"int", "long", "float"}, "string": {"bytes"}, "bytes": {"string"},
}

// matches reports whether the kind and the name of t let it read w. Namespaces count only in aliases.
func (t *avroType) matches(w *avroType) bool {
	if t.kind != w.kind {
		return slices.Contains(avroPromotions[t.kind], w.kind)
	}
	short := func(name string) string { return name[strings.LastIndexByte(name, '.')+1:] }
	return short(t.name) == short(w.name) || slices.Contains(t.aliases, w.name)
}

func (t *avroType) isTime() bool {
	return (t.kind == "int" || t.kind == "long") && avroTimes[t.logical].unit != 0
}
