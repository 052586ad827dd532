package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/cmd/streambus/internal/schemacli"
	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
	"github.com/streambus/streambus/internal/text/textfile"
)

// maxSchemaFile stops the read of a wrong file. The registry applies its own, lower limit.
const maxSchemaFile = 32 << 20

var (
	// .json is absent because both Avro schemas and JSON Schemas use it, and {"type":"string"} is valid in both.
	schemaExtensions = map[string]string{".avsc": "avro", ".proto": "protobuf"}
	referenceSyntax  = regexp.MustCompile(`^([^=]+)=(.+):([1-9][0-9]{0,8})$`)
)

const forceSubjectUsage = "accept a subject with surrounding spaces"

// schemaFile has the flags that describe a schema file.
type schemaFile struct {
	format     string
	references []string
	normalize  bool
	force      bool
}

func addSchemaFileFlags(c *cobra.Command) *schemaFile {
	s := &schemaFile{}
	choice(c, &s.format, "type", "", "", "schema type, required unless FILE ends in .avsc or .proto", []string{"avro", "protobuf", "json"})
	c.Flags().StringArrayVar(&s.references, "reference", nil, "referenced schema, NAME=SUBJECT:VERSION; repeatable")
	c.Flags().BoolVar(&s.normalize, "normalize", false, "normalize the schema first")
	c.Flags().BoolVar(&s.force, "force", false, forceSubjectUsage)
	return s
}

func (s *schemaFile) read(stdin io.Reader, c *cobra.Command, file string) (schema *client.Schema, err error) {
	format := cmp.Or(s.format, schemaExtensions[strings.ToLower(filepath.Ext(file))])
	if format == "" {
		return nil, usage(c, errors.New("specify --type avro, protobuf or json"))
	}
	schema = &client.Schema{}
	if schema.Type, err = client.ParseType(format); err != nil {
		return nil, usage(c, err)
	}
	for _, text := range s.references {
		parts := referenceSyntax.FindStringSubmatch(text)
		if parts == nil {
			return nil, usage(c, fmt.Errorf("--reference %q is not NAME=SUBJECT:VERSION", text))
		}
		version, _ := strconv.Atoi(parts[3]) // at most nine digits
		schema.References = append(schema.References, formats.Reference{Name: parts[1], Subject: parts[2], Version: int32(version)})
	}
	in, done, err := openInput(stdin, file)
	if err != nil {
		return nil, err
	}
	defer done()
	limited := &io.LimitedReader{R: in, N: maxSchemaFile + 1}
	text, err := operations.ReadText(limited)
	switch {
	case limited.N == 0:
		return nil, fmt.Errorf("%s is larger than %d MiB", file, maxSchemaFile>>20)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", file, err)
	case !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0:
		return nil, fmt.Errorf("%s is neither UTF-8 nor UTF-16 with a byte order mark", file)
	case strings.TrimSpace(string(text)) == "": // a registry may take this to mean the previous version's text
		return nil, fmt.Errorf("%s is empty", file)
	}
	schema.Text = textfile.ConvertCR(string(text))
	return schema, nil
}

func newSchemaRegister(stdin io.Reader) (*cobra.Command, registryAction) {
	c := &cobra.Command{
		Use:   "register SUBJECT FILE",
		Short: "Register a schema as the next version of a subject",
		Long:  `Registers the schema in FILE (-: standard input) and prints its version and id. Registering it again changes nothing.`,
		Example: `  streambus schema register orders-value order.avsc
  streambus schema register parcels-value parcel.proto --reference address.proto=address:1
  streambus schema register events-value event.json --type json`,
		Args: takes(2, 2),
	}
	file := addSchemaFileFlags(c)
	return c, func(ctx context.Context, r *client.Client, args []string) (cli.Printable, error) {
		schema, err := file.read(stdin, c, args[1])
		if err == nil && !file.force {
			err = schemacli.CheckSubjectName(ctx, r, args[0])
		}
		if err != nil {
			return nil, err
		}
		return schemacli.Register(ctx, r, args[0], schema, file.normalize)
	}
}

func newSchemaCheck(stdin io.Reader) (*cobra.Command, registryAction) {
	c := &cobra.Command{
		Use:   "check SUBJECT FILE",
		Short: "Check a schema's compatibility without registering it",
		Long:  `Checks the schema in FILE (-: standard input) at the subject's compatibility level. The exit code is 1 if it is incompatible.`,
		Example: `  streambus schema check orders-value order.avsc
  streambus schema check orders-value order.avsc --version 1 -o json`,
		Args: takes(2, 2),
	}
	file := addSchemaFileFlags(c)
	var version schemaVersion
	c.Flags().Var(&version, "version", "version to compare with; by default those that the level requires")
	return c, func(ctx context.Context, r *client.Client, args []string) (cli.Printable, error) {
		schema, err := file.read(stdin, c, args[1])
		if err == nil && !file.force {
			err = schemacli.CheckSubjectName(ctx, r, args[0])
		}
		if err != nil {
			return nil, err
		}
		verdict, err := schemacli.Check(ctx, r, args[0], string(version), schema, file.normalize)
		if err == nil && !verdict.Compatible {
			err = errSilent
		}
		return verdict, err
	}
}
