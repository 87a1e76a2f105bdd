package schema

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
)

// avroEncoder writes Avro's binary encoding while it reads JSON.
type avroEncoder struct {
	out       []byte
	end       int   // the limit of len(out)
	steps     int   // remaining; trying the branches of nested unions takes exponential time
	inDefault bool  // the value comes from the schema
	limitErr  error // ends the conversion, whereas a mismatch lets a union try its next branch
}

func (s *Schema) encodeAvro(dst []byte, document jsonValue, end int) ([]byte, error) {
	e := avroEncoder{out: dst, end: end, steps: 4*MaxRecordDepth*len(document) + 16*s.totalBytes}
	switch mismatch := e.value(s.avro, document, 0); {
	case e.limitErr != nil:
		return nil, e.limitErr
	case mismatch != nil:
		return nil, mismatch
	}
	return e.out, nil
}

func (t *avroType) mismatch(v jsonValue) *FieldError {
	return fieldErrorf("expected %s, got %s", t.describe(), v.describe())
}

func (t *avroType) describe() string {
	switch {
	case t.kind == "union":
		names := make([]string, min(len(t.branches), 20))
		for i := range names {
			names[i] = t.branches[i].describe()
		}
		return abbreviate(strings.Join(names, " or "), 200)
	case t.name != t.kind:
		return t.kind + " " + abbreviate(t.name, 100)
	case t.logical != "":
		return t.kind + " (" + abbreviate(t.logical, 100) + ")"
	}
	return t.kind
}

func (e *avroEncoder) long(n int64) { e.out = binary.AppendVarint(e.out, n) }

func (e *avroEncoder) bytes(b []byte) {
	e.long(int64(len(b)))
	e.out = append(e.out, b...)
}

func (e *avroEncoder) value(t *avroType, v jsonValue, depth int) *FieldError {
	switch e.steps -= len(v) + len(t.fields) + len(t.branches); {
	case e.steps < 0:
		e.limitErr = errTooComplex
	case len(e.out) > e.end:
		e.limitErr = ErrTooLarge
	case depth > MaxRecordDepth:
		e.limitErr = tooDeep(MaxRecordDepth)
	}
	switch {
	case e.limitErr != nil:
		return fieldErrorf("%v", e.limitErr)
	case t.kind == "union":
		return e.union(t, v, depth)
	case !t.admits(v):
		return t.mismatch(v)
	}
	switch t.kind {
	case "boolean":
		if v[0] == 't' {
			e.out = append(e.out, 1)
		} else {
			e.out = append(e.out, 0)
		}
	case "int", "long":
		return e.integer(t, v)
	case "float", "double":
		return e.float(t, v)
	case "string":
		if t.logical == "uuid" && !e.inDefault && uuid.Validate(string(v.unquote())) != nil {
			return t.mismatch(v)
		}
		e.bytes(v.unquote())
	case "bytes", "fixed":
		return e.binary(t, v)
	case "enum":
		i, ok := t.index[string(v.unquote())]
		if !ok {
			return fieldErrorf("expected one of %s, got %s", abbreviate(strings.Join(t.symbols[:min(len(t.symbols), 100)], ", "), 200), v.describe())
		}
		e.long(int64(i))
	case "record":
		return e.record(t, v, depth)
	case "array":
		return e.array(t, v, depth)
	case "map":
		return e.entries(t, v, depth)
	}
	return nil
}

// admits reports whether the type has values of v's JSON type.
func (t *avroType) admits(v jsonValue) bool {
	switch t.kind {
	case "null":
		return v.isNull()
	case "boolean":
		return v.isBool()
	case "int", "long", "float", "double":
		return v.isNumber() || v.isString() && (t.logical != "" || t.kind == "float" || t.kind == "double")
	case "bytes", "fixed":
		return v.isString() || v.isNumber() && t.logical == "decimal"
	case "string", "enum":
		return v.isString()
	case "array":
		return v.isArray()
	}
	return v.isObject()
}

// union writes the branch that the value names, as in {"string": "a"}, or else the first that fits.
// A string prefers a string branch to a number that it spells, and an integer an integer branch to
// a float that would round it. avroDecoder.needsWrapper relies on this order.
func (e *avroEncoder) union(t *avroType, v jsonValue, depth int) *FieldError {
	start := len(e.out)
	var mismatch *FieldError
	try := func(i int, v jsonValue) bool {
		e.long(int64(i))
		err := e.value(t.branches[i], v, depth)
		if err == nil || e.limitErr != nil {
			mismatch = err
			return true
		}
		if e.out = e.out[:start]; mismatch == nil || len(err.Path) > len(mismatch.Path) {
			mismatch = err
		}
		return false
	}
	if i, tagged, ok := t.taggedBranch(v); ok && !e.inDefault && try(i, tagged) {
		return mismatch
	}
	for _, converting := range []bool{false, true} {
		for i, b := range t.branches {
			converts := b.kind == "float" || b.kind == "double" || v.isString() && b.form() == numberForm
			if b.admits(v) && (converts && !e.inDefault) == converting && try(i, v) {
				return mismatch
			}
		}
	}
	if mismatch == nil {
		return t.mismatch(v)
	}
	return mismatch
}

// taggedBranch recognizes the union notation of Avro's own JSON encoding.
func (t *avroType) taggedBranch(v jsonValue) (branch int, value jsonValue, ok bool) {
	if !v.isObject() {
		return 0, nil, false
	}
	for name, member := range v.members() {
		if value != nil {
			return 0, nil, false
		}
		if branch, ok = t.index[string(name)]; !ok {
			return 0, nil, false
		}
		value = member
	}
	return branch, value, ok
}

func (e *avroEncoder) record(t *avroType, v jsonValue, depth int) *FieldError {
	values := make([]jsonValue, len(t.fields))
	for name, member := range v.members() {
		switch i, ok := t.index[string(name)]; {
		case !ok && e.inDefault:
		case !ok:
			return fieldErrorf("unknown field").inMember(string(name))
		case values[i] != nil:
			return fieldErrorf("duplicate field").inMember(string(name))
		default:
			values[i] = member
		}
	}
	for i, f := range t.fields {
		value, outer := values[i], e.inDefault
		switch _, nullable := f.typ.index["null"]; {
		case value != nil:
		case f.defaultValue != nil:
			value, e.inDefault = f.defaultValue, true
		case nullable && f.typ.kind == "union":
			value = jsonValue("null")
		default:
			return fieldErrorf("missing required field").inMember(f.name)
		}
		err := e.value(f.typ, value, depth+1)
		if e.inDefault = outer; err != nil {
			return err.inMember(f.name)
		}
	}
	return nil
}

func (e *avroEncoder) array(t *avroType, v jsonValue, depth int) *FieldError {
	start, count := len(e.out), 0
	for i, element := range v.elements() {
		if err := e.value(t.element, element, depth+1); err != nil {
			return err.inElement(i)
		}
		count++
	}
	e.closeBlock(start, count)
	return nil
}

func (e *avroEncoder) entries(t *avroType, v jsonValue, depth int) *FieldError {
	start, seen := len(e.out), map[string]bool{}
	for key, member := range v.members() {
		if seen[string(key)] {
			return fieldErrorf("duplicate field").inMember(string(key))
		}
		seen[string(key)] = true
		e.bytes(key)
		if err := e.value(t.element, member, depth+1); err != nil {
			return err.inMember(string(key))
		}
	}
	e.closeBlock(start, len(seen))
	return nil
}

// closeBlock puts the count before the items that were written since start, and ends the list.
func (e *avroEncoder) closeBlock(start, count int) {
	if count > 0 {
		e.out = slices.Insert(e.out, start, binary.AppendVarint(nil, int64(count))...)
	}
	e.long(0)
}

func (e *avroEncoder) integer(t *avroType, v jsonValue) *FieldError {
	n, err := strconv.ParseInt(string(v), 10, 64)
	if err != nil {
		exact := parseExact(v) // 1.0 or 1e3
		if v.isString() {
			exact = parseTime(t.logical, string(v.unquote()))
		}
		if exact == nil || !exact.IsInt() {
			return t.mismatch(v)
		}
		if !exact.Num().IsInt64() {
			return fieldErrorf("%s is out of range for %s", v.describe(), t.describe())
		}
		n = exact.Num().Int64()
	}
	if t.kind == "int" && n != int64(int32(n)) {
		return fieldErrorf("%s is out of range for %s", v.describe(), t.describe())
	}
	e.long(n)
	return nil
}

// parseExact returns the value of a decimal number, or nil.
func parseExact(number []byte) *big.Rat {
	if !moderateNumber(number) || len(bytes.Trim(number, "0123456789+-.eE")) > 0 {
		return nil
	}
	exact, _ := new(big.Rat).SetString(string(number))
	return exact
}

// avroTimes gives the text form and the unit of each logical type for dates and times.
var avroTimes = map[string]struct {
	layout string
	unit   time.Duration
}{
	"date":                   {time.DateOnly, 24 * time.Hour},
	"time-millis":            {time.TimeOnly, time.Millisecond},
	"time-micros":            {time.TimeOnly, time.Microsecond},
	"timestamp-millis":       {time.RFC3339, time.Millisecond},
	"timestamp-micros":       {time.RFC3339, time.Microsecond},
	"timestamp-nanos":        {time.RFC3339, time.Nanosecond},
	"local-timestamp-millis": {"2006-01-02T15:04:05", time.Millisecond},
	"local-timestamp-micros": {"2006-01-02T15:04:05", time.Microsecond},
	"local-timestamp-nanos":  {"2006-01-02T15:04:05", time.Nanosecond},
}

// parseTime returns a date or a time as a whole number of the logical type's units, or nil.
func parseTime(logical, text string) *big.Rat {
	form, ok := avroTimes[logical]
	t, err := time.Parse(form.layout, text)
	if !ok || err != nil {
		return nil
	}
	if form.layout == time.TimeOnly {
		t = t.AddDate(1970, 0, 0)
	}
	n := big.NewInt(t.Unix())
	n.Mul(n, big.NewInt(int64(time.Second))).Add(n, big.NewInt(int64(t.Nanosecond())))
	return new(big.Rat).SetInt(n.Div(n, big.NewInt(int64(form.unit))))
}

func (e *avroEncoder) float(t *avroType, v jsonValue) *FieldError {
	text := string(v)
	if v.isString() {
		if text = string(v.unquote()); !e.inDefault && text != "NaN" && text != "Infinity" && text != "-Infinity" {
			return t.mismatch(v)
		}
	}
	bits := 64
	if t.kind == "float" {
		bits = 32
	}
	f, err := strconv.ParseFloat(text, bits)
	if math.IsNaN(f) {
		f = math.Float64frombits(0x7ff8 << 48) // as Java writes it; Go's NaN has other bits
	}
	switch {
	case err != nil:
		return fieldErrorf("%s is out of range for %s", v.describe(), t.kind)
	case bits == 32:
		e.out = binary.LittleEndian.AppendUint32(e.out, math.Float32bits(float32(f)))
	default:
		e.out = binary.LittleEndian.AppendUint64(e.out, math.Float64bits(f))
	}
	return nil
}

func (e *avroEncoder) binary(t *avroType, v jsonValue) *FieldError {
	var data []byte
	switch {
	case t.logical == "decimal" && !(e.inDefault && v.isString()):
		var err *FieldError
		if data, err = t.decimalBytes(v); err != nil {
			return err
		}
	case t.isUUID() && !e.inDefault:
		id, err := uuid.ParseBytes(v.unquote())
		if err != nil {
			return fieldErrorf("expected a UUID, got %s", v.describe())
		}
		data = id[:]
	default:
		for _, r := range string(v.unquote()) {
			if r > math.MaxUint8 {
				return fieldErrorf("expected bytes as characters up to U+00FF, got %q", r)
			}
			data = append(data, byte(r))
		}
	}
	switch {
	case t.kind == "bytes":
		e.bytes(data)
	case len(data) != t.size:
		return fieldErrorf("expected %d bytes for %s, got %d", t.size, t.describe(), len(data))
	default:
		e.out = append(e.out, data...)
	}
	return nil
}

// decimalBytes returns the unscaled value in two's complement. It never rounds.
func (t *avroType) decimalBytes(v jsonValue) ([]byte, *FieldError) {
	number := []byte(v)
	if v.isString() {
		number = v.unquote()
	}
	exact := parseExact(number)
	if exact == nil {
		return nil, fieldErrorf("expected a decimal number, got %s", v.describe())
	}
	exact.Mul(exact, new(big.Rat).SetInt(powerOf(10, t.scale)))
	unscaled := exact.Num()
	magnitude := unscaled
	if unscaled.Sign() < 0 {
		magnitude = new(big.Int).Not(unscaled)
	}
	size := max(magnitude.BitLen()/8+1, t.size)
	if !exact.IsInt() || unscaled.CmpAbs(powerOf(10, t.precision)) >= 0 || size > maxNumberBytes {
		return nil, fieldErrorf("%s does not fit a decimal with precision %d and scale %d", v.describe(), t.precision, t.scale)
	}
	if unscaled.Sign() < 0 {
		unscaled.Add(unscaled, powerOf(256, size))
	}
	return unscaled.FillBytes(make([]byte, size)), nil
}
