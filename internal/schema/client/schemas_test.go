package client

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/internal/testing/testwait"
)

func TestParseUsesItsPrincipalsSlots(t *testing.T) {
	testwait.Bubble(t, func(t *testing.T) {
		defer func(process func() *formats.Slots) { formats.ParserSlots = process }(formats.ParserSlots)
		slots := formats.NewSlots(2)
		formats.ParserSlots = func() *formats.Slots { return slots }
		release, err := slots.Acquire(t.Context(), "busy")
		if err != nil {
			t.Fatal(err)
		}
		defer release()
		for principal, want := range map[string]error{"busy": ErrParseTimeout, "other": nil} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			c := &Client{Principal: func(context.Context) string { return principal }}
			if _, err := c.Parse(ctx, &Schema{Text: `"int"`}); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", principal, err, want)
			}
			cancel()
		}
	})
}
