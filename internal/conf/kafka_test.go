package conf

import "testing"

func TestKafkaAddress(t *testing.T) {
	for template, want := range map[string]string{
		"":                            "[fd00::2]:9092",
		"{host}:19092":                "[fd00::2]:19092",
		"skein-{ordinal}.example.com": "skein-2.example.com:9092",
		"example.com:{ordinal+31090}": "example.com:31092",
		"10.0.0.{ordinal+10}":         "10.0.0.12:9092",
		"::1":                         "[::1]:9092",
		"[::1]":                       "[::1]:9092",

		"PLAINTEXT://a:9092": "", "a:1,b:2": "", "a:{ordinal+65535}": "", "a:": "", ":9092": "", "9092": "",
		"0.0.0.0:9092": "", "{id}.example.com": "", `"a"`: "",
	} {
		got, err := KafkaListener{Port: 9092, Advertise: template}.Address("fd00::2", 2)
		if got != want || (err != nil) != (want == "") {
			t.Errorf("%q: got %q, %v; want %q", template, got, err, want)
		}
	}
}
