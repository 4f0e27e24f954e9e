package text

import "testing"

func TestEscape(t *testing.T) {
	for in, want := range map[string]string{
		"plain \"text\" C:\\dir é 日本 \ufffd": "plain \"text\" C:\\dir é 日本 \ufffd",
		"a\r\nb\tc":          `a\r\nb\tc`,
		"\x1b[31m\x00\x7f":   `\x1b[31m\x00\x7f`,
		"\u009b\u2028\u202e": `\u009b\u2028\u202e`,
		"\xff\xc3é":          `\xff\xc3é`,
	} {
		if got := Escape(in); got != want {
			t.Errorf("Escape(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestHideCredentials(t *testing.T) {
	for in, want := range map[string]string{
		"host:1":                   "host:1",
		"redis://host:1":           "redis://host:1",
		"redis://ann:p@ss,@host:1": "redis://***@host:1",
		"ann:a://b\n@host":         "***@host",
	} {
		if got := HideCredentials(in); got != want {
			t.Errorf("HideCredentials(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestClosest(t *testing.T) {
	known := []string{"listen", "join", "clients-max", "idle-timeout-ms"}
	for name, want := range map[string]string{
		"lisetn": "listen", "MAX_CLIENTS": "clients-max", "idle-timeout": "idle-timeout-ms", "zone": "", "x": "", "": "",
	} {
		if got := Closest(name, known); got != want {
			t.Errorf("Closest(%q) = %q, want %q", name, got, want)
		}
	}
}
