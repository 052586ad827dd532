package schemacli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/internal/schema/client"
)

// Encoding selects the schema for a part of produced records.
type Encoding struct {
	Part                      client.Part
	Subject, Version, Message string
}

// Serializer loads the schemas and returns a function that replaces JSON with its encoding. Nulls stay null.
func Serializer(ctx context.Context, c *client.Client, encodings []Encoding) (func(*kgo.Record) error, error) {
	encoders := make([]*client.Encoder, len(encodings))
	for i, e := range encodings {
		schema, err := c.Version(ctx, e.Subject, e.Version, false)
		if err == nil {
			encoders[i], err = c.NewEncoder(ctx, schema, e.Message)
		}
		if err != nil {
			return nil, fmt.Errorf("subject %s: %w", e.Subject, err)
		}
	}
	return func(r *kgo.Record) error {
		for i, e := range encodings {
			if err := encoders[i].EncodeRecord(r, e.Part); err != nil {
				return fmt.Errorf("%s: %w", e.Part, err)
			}
		}
		return nil
	}, nil
}

// Deserializer returns a function that replaces the given parts of a record with JSON.
func Deserializer(ctx context.Context, c *client.Client, parts []client.Part) func(*kgo.Record) error {
	decoder := c.NewDecoder()
	return func(r *kgo.Record) (err error) {
		for _, p := range parts {
			if *p.Of(r), err = decoder.Decode(ctx, r, p); err != nil {
				return cmp.Or(ctx.Err(), err)
			}
		}
		return nil
	}
}
