package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/config"
)

// deepError has more to say if it is asked by %+v, as Pebble's errors do.
type deepError struct{}

func (deepError) Error() string { return "no such file" }

func (deepError) Format(s fmt.State, _ rune) {
	_, _ = fmt.Fprint(s, "no such file")
	if s.Flag('+') {
		_, _ = fmt.Fprint(s, " stack trace:\n")
	}
}

func TestTheLogHasNoStacksOfErrors(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		cfg, _, err := config.Load(config.Sources{Flags: map[string]string{"log.format": format}})
		if err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		newLogger(&out, cfg).Error("ending", "error", deepError{})
		if line := out.String(); !strings.Contains(line, "no such file") || strings.Contains(line, "stack trace") {
			t.Errorf("%s: %s", format, line)
		}
	}
}
