package queuehttp

import (
	"net/url"
	"reflect"
	"testing"
)

// The shortcut for receipts must accept only what the general parser accepts, and with the same result.
func FuzzSplitReceipts(f *testing.F) {
	for _, body := range []string{`{"acks":["a"]}`, `{"receipts":["a-_0","b"]}`} {
		if _, _, ok := splitReceipts([]byte(body)); !ok {
			f.Errorf("%s does not take the shortcut", body)
		}
		f.Add(body)
	}
	for _, body := range []string{
		`{"acks":[]}`, `{"acks":[""]}`, `{"acks":["]}`, `{"acks":[","]}`, `{"acks":["a",",","b"]}`, `{"acks":["a", "b"]}`,
		`{"acks":["\u0061"]}`, `{"acks":["a\","b"]}`, "{\"acks\":[\"\xff\"]}", "{\"acks\":[\"\n\"]}",
		`{"acks":["a"],"topics":["b"]}`, `{"receipts":["a"]}{"receipts":["b"]}`, `{"ids":["a"]}`,
	} {
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body string) {
		option, values, ok := splitReceipts([]byte(body))
		if !ok {
			return
		}
		want := url.Values{}
		err := addFields(want, []byte(body))
		if got := (url.Values{option: values}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %q; want %q, %v", got, want, err)
		}
	})
}
