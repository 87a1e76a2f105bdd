package recordjson

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// destination is where a record asks to be written.
type destination struct {
	topic     string
	partition int32 // or -1
}

// DecodeRouted is Decode for records that name their topic, and optionally a partition; otherwise
// that is -1. Records inherit the fields that precede the array of their envelope.
func (d *Decoder) DecodeRouted(b []byte, defaults recordbatch.Record, emit func(topic string, partition int32, r recordbatch.Record) error) error {
	d.routed, d.to = true, destination{partition: -1}
	defer func() { d.routed = false }()
	return d.Decode(b, defaults, func(r recordbatch.Record) error {
		if d.to.topic == "" {
			return errors.New(`missing field "topic"`)
		}
		return emit(d.to.topic, d.to.partition, r)
	})
}

var errLateDestination = errors.New("must precede the array of records")

// topic parses the topic of an object that has the fields seen so far.
func (d *Decoder) topic(seen int) error {
	switch {
	case !d.routed:
		return d.json.skip()
	case seen&hasRecords != 0:
		return errLateDestination
	case d.json.peek() != '"':
		return d.json.unexpected("a string")
	}
	name, err := d.json.str()
	d.to.topic = string(name)
	return err
}

func (d *Decoder) partition(seen int) error {
	switch {
	case !d.routed:
		return d.json.skip()
	case seen&hasRecords != 0:
		return errLateDestination
	}
	text, err := d.scalar()
	if err != nil || text == nil {
		return err
	}
	p, err := strconv.ParseUint(string(text), 10, 31)
	if err != nil {
		return fmt.Errorf("expected a partition number, found %.40q", text)
	}
	d.to.partition = int32(p)
	return nil
}
