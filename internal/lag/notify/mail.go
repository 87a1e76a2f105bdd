package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"slices"
	"strings"
	"time"
)

// Mail sends messages by SMTP, encrypted where the server offers it (STARTTLS) or expects it.
type Mail struct {
	Server     string // host:port
	From       string
	To         []string
	Auth       smtp.Auth // nil: none
	TLS        *tls.Config
	TLSFirst   bool      // the server speaks TLS from the start, as on port 465
	Open, Over *Template // begin with a line "Subject: "; lines "Content-Type: " and "MIME-version: " may follow
	Timeout    time.Duration
}

// Send implements Sender.
func (s *Mail) Send(ctx context.Context, m *Message, over bool) error {
	t := s.Open
	if over {
		t = s.Over
	}
	text, err := t.render(m)
	if err != nil {
		return err
	}
	letter, err := s.letter(text, time.Now())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	if err := s.deliver(ctx, letter); err != nil {
		return fmt.Errorf("send mail via %s: %w", s.Server, err)
	}
	return nil
}

// ErrNoSubject means that a template does not make a mail.
var ErrNoSubject = errors.New("a mail template must begin with \"Subject: \"")

// ErrNotToAll means that a message is on its way, but that the server refused some of its recipients for good.
var ErrNotToAll = errors.New("some recipients were rejected")

// letter builds the SMTP message. Headers are parsed while names are still marked, so that a name
// can neither end a header nor start one.
func (s *Mail) letter(text marked, now time.Time) ([]byte, error) {
	subject, body, _ := strings.Cut(strings.ReplaceAll(string(text), "\r\n", "\n"), "\n")
	subject, ok := strings.CutPrefix(subject, "Subject: ")
	if !ok {
		return nil, ErrNoSubject
	}
	kind := "text/plain; charset=utf-8"
	for {
		line, rest, more := strings.Cut(body, "\n")
		if v, ok := strings.CutPrefix(line, "Content-Type: "); ok {
			kind = strings.TrimSpace(v)
		} else if !strings.HasPrefix(strings.ToLower(line), "mime-version: ") {
			break
		}
		if body = rest; !more {
			break
		}
	}
	to := make([]string, len(s.To))
	for i := range to {
		_, to[i] = address(s.To[i])
	}
	_, from := address(s.From)
	var b bytes.Buffer
	fmt.Fprintf(&b, "From: %s\r\nTo: %s\r\nSubject: %s\r\nDate: %s\r\nMIME-Version: 1.0\r\nContent-Type: %s\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n",
		from, strings.Join(to, ", "), encodeSubject(marked(subject)), now.Format(time.RFC1123Z), marked(kind).header())
	w := quotedprintable.NewWriter(&b)
	_, err := w.Write([]byte(marked(strings.TrimPrefix(body, "\n")).body(kind)))
	err = errors.Join(err, w.Close()) // flushes the last line
	return b.Bytes(), err
}

// encodeSubject applies RFC 2047. It adds two cases to package mime: a subject that would exceed
// SMTP's line limit, and ASCII text that a mail client would mistake for an encoded word.
func encodeSubject(subject marked) string {
	const maxLine, runesPerWord = 900, 10
	encoded := mime.QEncoding.Encode("utf-8", subject.header())
	nameLooksEncoded := strings.Count(subject.plain(), "=?") > strings.Count(string(subject), "=?")
	if len(encoded) <= maxLine && !nameLooksEncoded {
		return encoded
	}
	var words []string
	for word := range slices.Chunk([]rune(subject.header()), runesPerWord) {
		words = append(words, "=?utf-8?b?"+base64.StdEncoding.EncodeToString([]byte(string(word)))+"?=")
	}
	return strings.Join(words, "\r\n ")
}

// address takes "Somebody <a@example.org>" or "a@example.org" apart, for the server and for the letter. Anything else, such as the name of a local user,
// stays as it is.
func address(text string) (plain, full string) {
	a, err := mail.ParseAddress(text)
	if err != nil {
		return text, text
	}
	return a.Address, a.String()
}

func (s *Mail) deliver(ctx context.Context, letter []byte) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", s.Server)
	if err != nil {
		return err
	}
	defer conn.Close()
	deadline, _ := ctx.Deadline() // set by Send
	if err := conn.SetDeadline(deadline); err != nil {
		return err
	}
	host, _, _ := net.SplitHostPort(s.Server)
	cfg := s.TLS.Clone()
	cfg.ServerName = cmp.Or(cfg.ServerName, host)
	if s.TLSFirst {
		conn = tls.Client(conn, cfg)
	}
	c, err := smtp.NewClient(conn, host)
	if err != nil {
		return err
	}
	if ok, _ := c.Extension("STARTTLS"); ok {
		if err := c.StartTLS(cfg); err != nil {
			return err
		}
	}
	if s.Auth != nil {
		if err := c.Auth(s.Auth); err != nil {
			return err
		}
	}
	from, _ := address(s.From)
	if err := c.Mail(from); err != nil {
		return err
	}
	var refused []error
	for _, to := range s.To {
		to, _ = address(to)
		err := c.Rcpt(to)
		if reply, ok := errors.AsType[*textproto.Error](err); ok && reply.Code >= 500 {
			refused = append(refused, fmt.Errorf("%s: %w", to, err))
		} else if err != nil {
			return err
		}
	}
	if len(refused) == len(s.To) {
		return errors.Join(refused...)
	}
	w, err := c.Data()
	if err != nil {
		return err
	}
	if _, err := w.Write(letter); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	_ = c.Quit() // the mail is accepted by now, and some servers just hang up
	if len(refused) > 0 {
		return fmt.Errorf("%w: %w", ErrNotToAll, errors.Join(refused...))
	}
	return nil
}
