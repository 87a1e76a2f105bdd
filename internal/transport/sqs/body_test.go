package sqs

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestMessageBodyDecodesAsAString(t *testing.T) {
	pieces := []string{``, `a`, `u`, `é`, `\"`, `\\`, `\/`, `\b`, `\f`, `\n`, `\r`, `\t`, `\u0000`, `\u00e9`, `\uFFFF`, `\ud83d\uDE00`}
	for _, first := range pieces {
		for _, second := range pieces {
			literal := `"` + first + second + first + `"`
			var want string
			if err := json.Unmarshal([]byte(literal), &want); err != nil {
				t.Fatal(err)
			}
			var got messageInput
			err := decodeRequest([]byte(`{"MessageBody":`+literal+`}`), &got)
			if err != nil || string(got.MessageBody) != want {
				t.Errorf("%s: got %q and %v, want %q", literal, got.MessageBody, err, want)
			}
		}
	}
}

func TestMessageBodyOfAnotherTypeIsNamed(t *testing.T) {
	for _, literal := range []string{`1`, `true`, `[]`, `{}`} {
		err := decodeRequest([]byte(`{"MessageBody":`+literal+`}`), new(messageInput))
		if err == nil || !strings.Contains(err.Error(), `Member "MessageBody"`) {
			t.Errorf("%s: got %v, want an error that names the member", literal, err)
		}
	}
	var m messageInput
	if err := decodeRequest([]byte(`{"MessageBody":null}`), &m); err != nil || len(m.MessageBody) > 0 {
		t.Errorf("null: got %q and %v, want no body", m.MessageBody, err)
	}
}
