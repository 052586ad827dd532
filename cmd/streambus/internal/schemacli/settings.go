package schemacli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/cli"
	"github.com/streambus/streambus/internal/schema/client"
)

// Fields is a config, a mode or the topic's ownership, with the names of the REST API.
type Fields map[string]any

// WriteTable implements cli.Printable.
func (f Fields) WriteTable(w io.Writer) error {
	t := cli.NewTableWriter(w, "NAME", "VALUE")
	for _, name := range slices.Sorted(maps.Keys(f)) {
		text, err := json.Marshal(f[name])
		if err != nil {
			return err
		}
		if s, ok := f[name].(string); ok {
			text = []byte(s)
		}
		t.Row(name, string(text))
	}
	return t.Flush()
}

// Setting is a resource that exists globally, for each context and for each subject.
type Setting string

// The settings of a registry.
const (
	Config Setting = "config"
	Mode   Setting = "mode"
)

func (s Setting) path(subject string) string { return strings.TrimSuffix(client.Path(s, subject), "/") }

// Change modifies a setting. The zero value changes nothing.
type Change struct {
	Set   Fields
	Force bool
	Reset bool
}

// Apply changes a subject's setting, or the global one if subject is empty, and returns the value in effect.
func (s Setting) Apply(ctx context.Context, c *client.Client, subject string, change Change) (effective Fields, err error) {
	if change.Reset {
		err = c.Do(ctx, http.MethodDelete, s.path(subject), nil, nil)
	} else if len(change.Set) > 0 {
		err = s.put(ctx, c, subject, change.Set, change.Force)
	}
	if err == nil {
		err = c.Get(ctx, s.path(subject)+"?defaultToGlobal=true", &effective)
	}
	return effective, err
}

func (s Setting) put(ctx context.Context, c *client.Client, subject string, fields Fields, force bool) error {
	return c.Do(ctx, http.MethodPut, fmt.Sprint(s.path(subject), "?force=", force), fields, nil)
}

// SetOwner makes the built-in registry the writer of _schemas, or hands the topic to an external registry. force adopts an incomplete topic.
func SetOwner(ctx context.Context, c *client.Client, builtIn, force bool) (ownership Fields, err error) {
	method := http.MethodDelete
	if builtIn {
		method = http.MethodPut
	}
	if err = c.Do(ctx, method, fmt.Sprint("/v1/owner?force=", force), nil, &ownership); client.Status(err) == http.StatusNotFound {
		err = fmt.Errorf("%w (--registry must be a broker's schema.registry.listener)", err)
	}
	return ownership, err
}
