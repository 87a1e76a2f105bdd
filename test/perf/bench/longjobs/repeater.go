package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
)

// A repeater sends one request again and again on a connection of its own. With an http.Client each, the
// clients would take as much CPU time as the brokers.
type repeater struct {
	method, url, body string
	want              int // the status of a success

	request     []byte
	conn        net.Conn // nil before the first request, and after a failure
	responses   *bufio.Reader
	stopClosing func() bool
}

func (r *repeater) send(ctx context.Context) error {
	if r.conn == nil {
		if err := r.connect(ctx); err != nil {
			return err
		}
	}
	if err := r.exchange(); err != nil {
		r.close()
		return fmt.Errorf("%s %s: %w", r.method, r.url, err)
	}
	return nil
}

// connect opens a connection that is closed when ctx ends.
func (r *repeater) connect(ctx context.Context) error {
	request, err := newRequest(ctx, r.method, r.url, r.body)
	if err != nil {
		return err
	}
	request.Header.Set("Accept-Encoding", "gzip") // as http.Client does
	var encoded bytes.Buffer
	if err := request.Write(&encoded); err != nil {
		return err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", request.URL.Host)
	if err != nil {
		return err
	}
	r.request = encoded.Bytes()
	r.conn = conn
	r.responses = bufio.NewReader(conn)
	r.stopClosing = context.AfterFunc(ctx, func() { _ = conn.Close() })
	return nil
}

func (r *repeater) exchange() error {
	if _, err := r.conn.Write(r.request); err != nil {
		return err
	}
	response, err := http.ReadResponse(r.responses, nil)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != r.want {
		err = fmt.Errorf("status %d: %s", response.StatusCode, content)
	}
	return err
}

func (r *repeater) close() {
	if r.conn != nil {
		r.stopClosing()
		_ = r.conn.Close()
		r.conn = nil
	}
}
