package schema

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"unicode/utf8"

	"github.com/google/uuid"
)

var errInvalidUTF8 = errors.New("a string is not UTF-8")

// avroDecoder writes JSON while it reads Avro's binary encoding. Every value adds to the output, so
// the size limit also bounds the work for values that take no input, such as an array of nulls.
type avroDecoder struct {
	in  []byte
	out []byte
	end int // the limit of len(out)
	err error
}

func decodeAvro(dst []byte, t *avroType, payload []byte, end int) ([]byte, error) {
	d := avroDecoder{in: payload, out: dst, end: end}
	if d.value(t, 0); d.err == nil && len(d.in) > 0 {
		d.err = fmt.Errorf("%d bytes follow the value", len(d.in))
	}
	return d.out, d.err
}

func (d *avroDecoder) fail(err error) {
	d.err = cmp.Or(d.err, err)
}

func (d *avroDecoder) long() int64 {
	v, n := binary.Varint(d.in)
	if n <= 0 {
		d.fail(errors.New("a number is truncated or too long"))
		return 0
	}
	d.in = d.in[n:]
	return v
}

func (d *avroDecoder) take(n int64) []byte {
	if n < 0 || n > int64(len(d.in)) {
		d.fail(fmt.Errorf("a value needs %d bytes, but %d remain", n, len(d.in)))
		return nil
	}
	taken := d.in[:n]
	d.in = d.in[n:]
	return taken
}

// choice reads the index of a symbol or a branch.
func (d *avroDecoder) choice(t *avroType, count int) (int64, bool) {
	i := d.long()
	if i < 0 || i >= int64(count) {
		d.fail(fmt.Errorf("index %d is out of range for %s", i, t.name))
	}
	return i, d.err == nil
}

func (d *avroDecoder) text() {
	text := d.take(d.long())
	if !utf8.Valid(text) {
		d.fail(errInvalidUTF8)
	}
	d.out = appendString(d.out, text)
}

func (d *avroDecoder) value(t *avroType, depth int) {
	if len(d.out) > d.end {
		d.fail(ErrTooLarge)
	}
	if depth == MaxRecordDepth && (t.kind == "record" || t.element != nil) {
		d.fail(tooDeep(MaxRecordDepth))
	}
	if d.err != nil {
		return
	}
	switch t.kind {
	case "null":
		d.out = append(d.out, "null"...)
	case "boolean":
		if b := d.take(1); len(b) == 1 && b[0] <= 1 {
			d.out = strconv.AppendBool(d.out, b[0] == 1)
		} else {
			d.fail(errors.New("a boolean is neither 0 nor 1"))
		}
	case "int", "long":
		n := d.long()
		if t.kind == "int" && n != int64(int32(n)) {
			d.fail(fmt.Errorf("%d is out of range for int", n))
		}
		d.out = strconv.AppendInt(d.out, n, 10)
	case "float":
		if b := d.take(4); d.err == nil {
			d.out = appendFloat(d.out, float64(math.Float32frombits(binary.LittleEndian.Uint32(b))), 32)
		}
	case "double":
		if b := d.take(8); d.err == nil {
			d.out = appendFloat(d.out, math.Float64frombits(binary.LittleEndian.Uint64(b)), 64)
		}
	case "string":
		d.text()
	case "bytes":
		d.binary(t, d.take(d.long()))
	case "fixed":
		d.binary(t, d.take(int64(t.size)))
	case "enum":
		if i, ok := d.choice(t, len(t.symbols)); ok {
			d.out = appendString(d.out, t.symbols[i])
		}
	case "union":
		if i, ok := d.choice(t, len(t.branches)); ok {
			d.branch(t, t.branches[i], depth)
		}
	case "record":
		d.out = append(d.out, '{')
		for i := 0; i < len(t.fields) && d.err == nil; i++ {
			d.out = append(appendString(appendSeparator(d.out), t.fields[i].name), ':')
			d.value(t.fields[i].typ, depth+1)
		}
		d.out = append(d.out, '}')
	case "array":
		d.out = append(d.out, '[')
		d.blocks(t, depth)
		d.out = append(d.out, ']')
	case "map":
		d.out = append(d.out, '{')
		d.blocks(t, depth)
		d.out = append(d.out, '}')
	}
}

// branch writes a value of a union, as in {"string": "a"} if the plain value is ambiguous.
func (d *avroDecoder) branch(union, b *avroType, depth int) {
	if !d.needsWrapper(union, b) {
		d.value(b, depth)
		return
	}
	if depth == MaxRecordDepth {
		d.fail(tooDeep(MaxRecordDepth))
	}
	d.out = append(appendString(append(d.out, '{'), b.name), ':')
	d.value(b, depth+1)
	d.out = append(d.out, '}')
}

// needsWrapper reports whether the encoder could mistake the next value, which is of branch b, for
// another branch or for a wrapper. It reads at most one number or map key ahead, so nested unions
// take linear time.
func (d *avroDecoder) needsWrapper(union, b *avroType) bool {
	if union.forms[b.form()] > 1 {
		return true
	}
	ahead := avroDecoder{in: d.in}
	switch b.kind {
	case "float", "double":
		if union.forms[stringForm] > 0 {
			ahead.value(b, 0)
			return ahead.err == nil && jsonValue(ahead.out).isString() // NaN or an infinity
		}
	case "record":
		if len(b.fields) == 1 {
			_, isBranch := union.index[b.fields[0].name]
			return isBranch
		}
	case "map":
		// Further blocks may follow a block of one entry. The wrapper is then merely unnecessary.
		if count := ahead.long(); count == 1 || count == -1 {
			if count < 0 {
				ahead.long() // the block's size
			}
			_, isBranch := union.index[string(ahead.take(ahead.long()))]
			return isBranch
		}
	}
	return false
}

func (d *avroDecoder) blocks(t *avroType, depth int) {
	for count := d.long(); count != 0 && d.err == nil; count = d.long() {
		if count < 0 {
			count = -count
			d.long() // the block's size
		}
		for ; count != 0 && d.err == nil; count-- {
			d.out = appendSeparator(d.out)
			if t.kind == "map" {
				d.text()
				d.out = append(d.out, ':')
			}
			d.value(t.element, depth+1)
		}
	}
}

func (d *avroDecoder) binary(t *avroType, data []byte) {
	switch {
	case t.logical == "decimal" && len(data) > maxNumberBytes:
		d.fail(fmt.Errorf("a decimal has more than %d bytes", maxNumberBytes))
	case t.logical == "decimal":
		unscaled := new(big.Int).SetBytes(data)
		if len(data) > 0 && data[0] >= 0x80 {
			unscaled.Sub(unscaled, powerOf(256, len(data)))
		}
		d.out = append(d.out, new(big.Rat).SetFrac(unscaled, powerOf(10, t.scale)).FloatString(t.scale)...)
	case t.isUUID() && d.err == nil:
		d.out = appendString(d.out, uuid.UUID(data).String())
	default:
		d.out = appendCodePoints(d.out, data)
	}
}

// isUUID reports whether the type is a UUID in binary. One in a string needs no conversion.
func (t *avroType) isUUID() bool { return t.logical == "uuid" && t.size == len(uuid.UUID{}) }

func powerOf(base int64, exponent int) *big.Int {
	return new(big.Int).Exp(big.NewInt(base), big.NewInt(int64(exponent)), nil)
}
