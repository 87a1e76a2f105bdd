package notify

import (
	"bytes"
	"fmt"
	"text/template"
)

// maxOutput limits a rendered template, in bytes.
const maxOutput = 1 << 20

// Template renders a URL, a request body or a mail.
type Template struct{ parsed *template.Template }

// ParseTemplate parses text with Burrow's functions. The name appears in errors.
func ParseTemplate(name, text string) (*Template, error) {
	parsed, err := template.New(name).Funcs(functions).Parse(text)
	if err != nil {
		return nil, err
	}
	return &Template{parsed}, nil
}

// Try renders a sample message, so that errors surface when the configuration is loaded.
func (t *Template) Try(extras map[string]string, over bool) (string, error) {
	out, err := t.render(Sample(extras, over))
	return out.plain(), err
}

// render executes the template. The caller escapes the result for its destination.
func (t *Template) render(m *Message) (marked, error) {
	var out limitedWriter
	if err := t.parsed.Execute(&out, m.data()); err != nil {
		return "", err
	}
	return marked(out.buf.String()), nil
}

type limitedWriter struct{ buf bytes.Buffer }

func (w *limitedWriter) Write(p []byte) (int, error) {
	if w.buf.Len()+len(p) > maxOutput {
		return 0, fmt.Errorf("template output exceeds %d bytes", maxOutput)
	}
	return w.buf.Write(p)
}
