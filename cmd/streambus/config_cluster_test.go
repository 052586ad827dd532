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
