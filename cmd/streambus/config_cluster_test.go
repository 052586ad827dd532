package main

import (
	"strings"
	"testing"
)

func TestConfigSetHidesSensitiveValues(t *testing.T) {
	address := broker(t, "")
	const key = "listener.name.plaintext.ssl.key.password"
	for _, format := range []string{"table", "json", "yaml"} {
		out := must(t, "", "config", "set", "broker", "1", key+"=hunter2", "log.cleaner.backoff.ms=12345", "-o", format, "-b", address)
		if strings.Contains(out, "hunter2") || !strings.Contains(out, key) || !strings.Contains(out, "12345") {
			t.Errorf("%s:\n%s", format, out)
		}
	}
}

func TestSettingAPropertyWithoutEffectWarns(t *testing.T) {
	address := broker(t, "")
	for _, c := range []struct{ command, ignored string }{
		{"topic create t --config preallocate=true --config retention.ms=5", "preallocate"},
		{"config set topic t retention.ms=6 index.interval.bytes=1", "index.interval.bytes"},
		{"config set broker 1 num.io.threads=9", "num.io.threads"},
		{"config set group g streams.assignor.name=sticky", "streams.assignor.name"},
		{"config set topic t retention.ms=7", ""},
		{"config set topic t flush.messages=100", "flush.messages=100"},
		{"config set topic t flush.messages=1", ""},
		{"config unset topic t preallocate", ""},
	} {
		out := must(t, "", append(strings.Fields(c.command), "-o", "json", "-b", address)...)
		_, warning, _ := strings.Cut(out, "no effect in StreamBus: ")
		if ignored, _, _ := strings.Cut(warning, `"`); ignored != c.ignored {
			t.Errorf("%s:\n%s", c.command, out)
		}
	}
}
