package formats

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestProtobufImportPathsAreNotEnumerated(t *testing.T) {
	references := []string{"0", `message Deep{}`, "1", ``}
	for i := 2; i <= 200; i++ { // more than 10^41 paths
		references = append(references, fmt.Sprint(i), fmt.Sprintf(`import public "%d"; import public "%d";`, i-1, i-2))
	}
	s := mustParse(t, Protobuf, `import "200"; message M{optional Deep d=1 [deprecated=true]; optional google.protobuf.Any a=2;}`, references...)
	checkStable(t, s, references...)
	if _, err := s.Encode([]byte(`{"a":{"@type":"x/Missing"}}`), ""); err == nil {
		t.Error("encoded a value of an unknown type")
	}
	if _, err := parse(Protobuf, `import "200"; message M{optional Missing m=1;}`, Options{}, references...); err == nil || !strings.Contains(err.Error(), "unknown type") {
		t.Errorf("an unknown type: %v", err)
	}
}

func TestProtobufWorkIsBounded(t *testing.T) {
	fields := repeat(5000, func(i int) string { return fmt.Sprintf("optional M f%d=%[1]d;", i+1) })
	for want, text := range map[string]string{
		"qualified names":    "package " + strings.Repeat("p", 500) + "; message M{" + fields + "}",
		"tokens":             "option o={a:[" + strings.Repeat("1,", 130_000) + "1]};",
		"counting qualified": "package " + strings.Repeat("p.", 30) + "p; message M{" + fields + "}",
		"times as long":      "package " + strings.Repeat("p", 500) + "; message " + strings.Repeat("M", 400) + "{" + strings.ReplaceAll(fields, " M ", " bool ") + "}" + strings.Repeat(" ", 800_000),
		"250000 tokens":      strings.Repeat("IgAiACIA", 90_000), // a descriptor of empty messages
		"options":            "option o={" + strings.Repeat("a", 900_000) + ":[" + strings.Repeat("1,", 10_000) + "1]};",
		"steps":              "package " + strings.Repeat("pppp.", 100) + "p;" + strings.Repeat("option ("+strings.Repeat("x", 40)+")=1;", 10_000),
	} {
		if _, err := parse(Protobuf, text, Options{Lenient: true}); !errors.Is(err, ErrTooLarge) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// expiringContext ends after a number of checks.
type expiringContext struct {
	context.Context
	checks int
}

func (c *expiringContext) Err() error {
	if c.checks--; c.checks < 0 {
		return context.Canceled
	}
	return nil
}

func TestProtobufParseEndsWithItsCaller(t *testing.T) {
	source := Source{Type: Protobuf, Text: `message M{optional google.type.Date d=1 [(confluent.field_meta).doc="x"];}`}
	for checks := 0; ; checks++ {
		ctx := &expiringContext{t.Context(), checks}
		_, err := Parse(ctx, source, nil, Options{})
		if err == nil && ctx.checks == 0 && checks > 10 {
			return
		}
		if !errors.Is(err, context.Canceled) {
			t.Fatalf("after %d checks: %v", checks, err)
		}
	}
}

func TestOnePrincipalGetsHalfOfTheSlots(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		slots := NewSlots(4)
		ctx, cancel := context.WithCancel(t.Context())
		granted := make(chan func(), 30)
		for i, want := range []int{2, 4, 4} {
			for range 10 {
				go func() {
					if release, err := slots.Acquire(ctx, fmt.Sprint("User:", i)); err == nil {
						granted <- release
					}
				}()
			}
			synctest.Wait()
			if len(granted) != want {
				t.Errorf("%d principals hold %d slots, want %d", i+1, len(granted), want)
			}
		}
		cancel()
		synctest.Wait()
		for len(granted) > 0 {
			(<-granted)()
		}
	})
}

func TestSlotsFitTheMemoryLimit(t *testing.T) {
	for memory, want := range map[int64]int{256 << 20: 2, 4 << 30: 8, 1 << 40: 32} {
		if got := slotCount(64, memory); got != want {
			t.Errorf("%d slots for %d bytes, want %d", got, memory, want)
		}
	}
}

func TestJSONMetaSchemaViolationsAreBounded(t *testing.T) {
	numbers := "[" + repeat(11_000, func(i int) string { return fmt.Sprint(i, ",") }) + "-1]"
	for _, member := range []string{
		`"required":` + numbers,
		`"type":` + numbers,
		`"anyOf":` + numbers,
		`"dependencies":{"a":` + numbers + `}`,
		`"properties":{` + repeat(11_000, func(i int) string { return fmt.Sprintf(`"%d":0,`, i) }) + `"a":0}`,
		`"allOf":[` + strings.Repeat(`{"if":0,"not":[]},`, 4000) + `{}]`,
	} {
		if _, err := parse(JSON, "{"+member+"}", Options{}); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%.30s: %v", member, err)
		}
	}
	mustParse(t, JSON, `{"enum":`+numbers+`}`)
}
