package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/cmd/streambus/internal/schemacli"
	"github.com/streambus/streambus/internal/schema/client"
)

// recordConverter evaluates the schema flags of produce or consume. It returns a nil function if there are none.
type recordConverter func(context.Context, operations.Target) (func(*kgo.Record) error, error)

// parseParts parses the value of a flag that selects the key, the value or both.
func parseParts(c *cobra.Command, flag, text string) ([]client.Part, error) {
	var parts []client.Part
	for name := range strings.SplitSeq(strings.ToLower(text), ",") {
		part := client.Part(name)
		if (part != client.Key && part != client.Value) || slices.Contains(parts, part) {
			return nil, usage(c, fmt.Errorf("--%s must be value, key or key,value", flag))
		}
		parts = append(parts, part)
	}
	return parts, nil
}

var partChoices = []string{"value", "key", "key,value"}

const prefixedBytesFlag = "prefixed-bytes"

// addRecordRegistryFlags adds the registry flags of a command that encodes or decodes records.
func addRecordRegistryFlags(c *cobra.Command) *registryFlags {
	flags := addRegistryFlags(c)
	choice(c, &flags.prefixedBytes, prefixedBytesFlag, "", "", "parts whose top-level Avro bytes have a length prefix", partChoices)
	return flags
}

// prefixedBytesPatterns returns client.Client.PrefixedBytes.
func (r *registryFlags) prefixedBytesPatterns(c *cobra.Command) ([]string, error) {
	if !c.Flags().Changed(prefixedBytesFlag) {
		return nil, nil
	}
	parts, err := parseParts(c, prefixedBytesFlag, r.prefixedBytes)
	var patterns []string
	for _, part := range parts {
		patterns = append(patterns, part.Subject("*"))
	}
	return patterns, err
}

// addSerializerFlags adds the schema flags of produce.
func addSerializerFlags(c *cobra.Command) recordConverter {
	f, flags := c.Flags(), addRecordRegistryFlags(c)
	all := []*schemacli.Encoding{{Part: client.Key, Version: "latest"}, {Part: client.Value, Version: "latest"}}
	for _, e := range all {
		part := string(e.Part)
		f.StringVar(&e.Subject, part+"-subject", "", "read each "+part+" as JSON and encode it with this subject's schema")
		f.Var((*schemaVersion)(&e.Version), part+"-version", "version of --"+part+"-subject")
		f.StringVar(&e.Message, part+"-message", "", "Protobuf message of --"+part+"-subject; the first if empty")
	}
	return func(ctx context.Context, cluster operations.Target) (func(*kgo.Record) error, error) {
		var used []schemacli.Encoding
		for _, e := range all {
			if part := string(e.Part); e.Subject != "" {
				used = append(used, *e)
			} else if f.Changed(part+"-subject") || f.Changed(part+"-version") || f.Changed(part+"-message") {
				return nil, usage(c, fmt.Errorf("--%s-subject is missing or empty", part))
			}
		}
		if len(used) == 0 {
			if flags.given() {
				return nil, usage(c, errors.New("--registry and --prefixed-bytes require --value-subject or --key-subject"))
			}
			return nil, nil
		}
		registry, err := flags.connect(c, cluster)
		if err != nil {
			return nil, err
		}
		defer registry.HTTP.CloseIdleConnections()
		return schemacli.Serializer(ctx, registry, used)
	}
}

// addDeserializerFlags adds the schema flags of consume.
func addDeserializerFlags(c *cobra.Command, flags *registryFlags) recordConverter {
	var decode string
	choice(c, &decode, "decode", "", "", "parts to decode to JSON with their registered schemas", partChoices)
	return func(ctx context.Context, cluster operations.Target) (func(*kgo.Record) error, error) {
		if !c.Flags().Changed("decode") {
			if flags.given() && !c.Flags().Changed("filter") {
				return nil, usage(c, errors.New("--registry and --prefixed-bytes require --decode or --filter"))
			}
			return nil, nil
		}
		parts, err := parseParts(c, "decode", decode)
		if err != nil {
			return nil, err
		}
		registry, err := flags.connect(c, cluster)
		if err != nil {
			return nil, err
		}
		return schemacli.Deserializer(ctx, registry, parts), nil
	}
}
