//go:build kafka

package kafkadiff

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime/debug"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// outcomes are the normalized results of a suite's cases, by name.
type outcomes map[string]fields

// target is one broker, with the outcomes of the cases that ran against it.
type target struct {
	addr           string
	prefix         string // of the suite's topics and groups
	user, password string
	base           int64 // a timestamp that both targets share
	results        outcomes
	aliases        map[string]string // member ids
}

func newTarget(addr string, s suite, base int64) *target {
	t := &target{addr: addr, prefix: fmt.Sprintf("d%.3x-", sha256.Sum256([]byte(s.name))), base: base, results: outcomes{}, aliases: map[string]string{}}
	if s.secured {
		t.user, t.password = "admin", password
	}
	return t
}

// run runs a suite, which panics if a step that later cases need has failed.
func (t *target) run(s suite) (_ outcomes, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v\n%s", p, debug.Stack())
		}
	}()
	s.run(t)
	return t.results, nil
}

// note records the outcome of a case.
func (t *target) note(name string, outcome any) {
	if t.results[name] != nil {
		panic("two cases are named " + name)
	}
	t.results[name] = fields{}
	t.flatten(t.results[name], outcome)
}

// check sends a request and records its response.
func (t *target) check(name string, version int16, req kmsg.Request) kmsg.Response {
	resp := t.send(version, req)
	t.note(name, resp)
	return resp
}

// send uses a new connection. It returns nil if the broker closes it.
func (t *target) send(version int16, req kmsg.Request) kmsg.Response { return t.start(version, req)() }

// start sends a request and returns a function that waits for its response.
func (t *target) start(version int16, req kmsg.Request) func() kmsg.Response {
	c := t.login()
	c.write(version, req)
	return func() kmsg.Response {
		defer c.Close()
		return c.read(req)
	}
}

// login connects as t.user, if it is set.
func (t *target) login() conn {
	c := t.dial()
	if t.user != "" {
		c.call(1, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
		c.call(1, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + t.user + "\x00" + t.password)})
	}
	return c
}

type conn struct{ net.Conn }

func (t *target) dial() conn {
	nc, err := net.DialTimeout("tcp", t.addr, 5*time.Second)
	if err != nil {
		panic(err)
	}
	_ = nc.SetDeadline(time.Now().Add(40 * time.Second))
	return conn{nc}
}

func (c conn) call(version int16, req kmsg.Request) kmsg.Response {
	c.write(version, req)
	return c.read(req)
}

func (c conn) write(version int16, req kmsg.Request) {
	req.SetVersion(version)
	_, _ = c.Write(kmsg.NewRequestFormatter(kmsg.FormatterClientID("diff")).AppendRequest(nil, req, 1))
}

func (c conn) read(req kmsg.Request) kmsg.Response {
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil
	}
	body := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := io.ReadFull(c, body); err != nil {
		return nil
	}
	resp, r := req.ResponseKind(), kbin.Reader{Src: body[4:]}
	if resp.IsFlexible() && kmsg.Key(resp.Key()) != kmsg.ApiVersions {
		kmsg.SkipTags(&r)
	}
	if err := resp.ReadFrom(r.Src); err != nil {
		panic(fmt.Sprintf("decode %T: %v", resp, err))
	}
	return resp
}

// until polls done for a limited time.
func until(limit time.Duration, done func() bool) bool {
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if done() {
			return true
		}
	}
	return false
}
