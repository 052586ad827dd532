package rest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/spec"
)

// Table is the catalog's response to a load, creation or commit.
type Table struct {
	MetadataLocation string          `json:"metadata-location"`
	Metadata         json.RawMessage `json:"metadata"`
}

type object = map[string]any

// routes are the paths that depend on the catalog's configuration.
type routes struct{ namespaces, tables string }

func (c *Client) discover(ctx context.Context) (*routes, error) {
	if r := c.routes.Load(); r != nil {
		return r, nil
	}
	path := "/v1/config"
	if c.config.Warehouse != "" {
		path += "?warehouse=" + url.QueryEscape(c.config.Warehouse)
	}
	var config struct {
		Defaults, Overrides struct {
			Prefix    string `json:"prefix"`
			Separator string `json:"namespace-separator"`
		}
	}
	if err := c.call(ctx, http.MethodGet, path, nil, &config); err != nil {
		// Not wrapped: this 404 must not be taken for a missing table.
		return nil, fmt.Errorf("%v; check the iceberg.catalog.* properties", err)
	}
	r := &routes{namespaces: "/v1/namespaces"}
	if prefix := strings.Trim(cmp.Or(config.Overrides.Prefix, config.Defaults.Prefix), "/"); prefix != "" {
		r.namespaces = "/v1/" + prefix + "/namespaces" // the prefix and the separator arrive URL-encoded
	}
	separator := cmp.Or(config.Overrides.Separator, config.Defaults.Separator, "%1F")
	r.tables = r.namespaces + "/" + strings.ReplaceAll(url.PathEscape(c.config.Namespace), ".", separator) + "/tables"
	c.routes.Store(r)
	return r, nil
}

func (c *Client) callTables(ctx context.Context, method, suffix string, request any) (Table, error) {
	r, err := c.discover(ctx)
	if err != nil {
		return Table{}, err
	}
	var table Table
	if err := c.call(ctx, method, r.tables+suffix, request, &table); err != nil {
		return Table{}, err
	}
	if len(table.Metadata) == 0 {
		return Table{}, fmt.Errorf("catalog request %s %s: the response has no table metadata", method, r.tables+suffix)
	}
	return table, nil
}

// Load returns a table with all its snapshots, or NotFound.
func (c *Client) Load(ctx context.Context, name string) (Table, error) {
	return c.callTables(ctx, http.MethodGet, "/"+url.PathEscape(name), nil)
}

// Create creates a table like m, and the namespace if it is missing. It returns Conflict if the name is taken.
func (c *Client) Create(ctx context.Context, name string, m *spec.Metadata) (Table, error) {
	properties := maps.Clone(m.Properties)
	properties["format-version"] = strconv.Itoa(m.FormatVersion)
	request := object{"name": name, "location": m.Location, "schema": m.Schema(), "partition-spec": m.Specs[0], "properties": properties, "stage-create": false}
	table, err := c.callTables(ctx, http.MethodPost, "", request)
	if !errors.Is(err, NotFound) {
		return table, err
	}
	if err := c.createNamespace(ctx); err != nil {
		return Table{}, err
	}
	return c.callTables(ctx, http.MethodPost, "", request)
}

// createNamespace creates each level. Only the last result counts, because the client may lack permissions on existing parents.
func (c *Client) createNamespace(ctx context.Context) error {
	r, err := c.discover(ctx)
	if err != nil {
		return err
	}
	levels := strings.Split(c.config.Namespace, ".")
	for i := range levels {
		err = c.call(ctx, http.MethodPost, r.namespaces, object{"namespace": levels[:i+1], "properties": object{}}, nil)
	}
	if errors.Is(err, Conflict) {
		return nil
	}
	return err
}

// Commit sends the difference between base and next, an updated clone of it. It returns Conflict if the table no longer matches base.
func (c *Client) Commit(ctx context.Context, name string, base, next *spec.Metadata) (Table, error) {
	return c.callTables(ctx, http.MethodPost, "/"+url.PathEscape(name), object{
		"identifier":   object{"namespace": strings.Split(c.config.Namespace, "."), "name": name},
		"requirements": requirements(base),
		"updates":      updates(base, next),
	})
}
