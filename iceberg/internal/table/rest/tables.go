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
	"github.com/streambus/streambus/internal/config/icebergconfig"
)

// Table is the catalog's response to a load, creation or commit.
type Table struct {
	MetadataLocation string          `json:"metadata-location"`
	Metadata         json.RawMessage `json:"metadata"`
}

type object = map[string]any

// routes are the paths that depend on the catalog's configuration.
type routes struct{ base, separator string }

func (r *routes) tables(namespace string) string {
	return r.base + "/namespaces/" + strings.ReplaceAll(url.PathEscape(namespace), ".", r.separator) + "/tables"
}

func identifier(name icebergconfig.Name) object {
	return object{"namespace": strings.Split(name.Namespace, "."), "name": name.Table}
}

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
	r := &routes{base: "/v1", separator: cmp.Or(config.Overrides.Separator, config.Defaults.Separator, "%1F")}
	if prefix := strings.Trim(cmp.Or(config.Overrides.Prefix, config.Defaults.Prefix), "/"); prefix != "" {
		r.base += "/" + prefix // the prefix and the separator arrive URL-encoded
	}
	c.routes.Store(r)
	return r, nil
}

func (c *Client) callTables(ctx context.Context, method, namespace, suffix string, request any) (Table, error) {
	r, err := c.discover(ctx)
	if err != nil {
		return Table{}, err
	}
	var table Table
	if err := c.call(ctx, method, r.tables(namespace)+suffix, request, &table); err != nil {
		return Table{}, err
	}
	if len(table.Metadata) == 0 {
		return Table{}, fmt.Errorf("catalog request %s %s: the response has no table metadata", method, r.tables(namespace)+suffix)
	}
	return table, nil
}

// Load returns a table with all its snapshots, or NotFound.
func (c *Client) Load(ctx context.Context, name icebergconfig.Name) (Table, error) {
	return c.callTables(ctx, http.MethodGet, name.Namespace, "/"+url.PathEscape(name.Table), nil)
}

// Create creates a table like m, and the namespace if it is missing. It returns Conflict if the name is taken.
func (c *Client) Create(ctx context.Context, name icebergconfig.Name, m *spec.Metadata) (Table, error) {
	properties := maps.Clone(m.Properties)
	properties["format-version"] = strconv.Itoa(m.FormatVersion)
	request := object{"name": name.Table, "location": m.Location, "schema": m.Schema(), "partition-spec": m.Specs[0], "properties": properties, "stage-create": false}
	table, err := c.callTables(ctx, http.MethodPost, name.Namespace, "", request)
	if !errors.Is(err, NotFound) {
		return table, err
	}
	if err := c.createNamespace(ctx, name.Namespace); err != nil {
		return Table{}, err
	}
	return c.callTables(ctx, http.MethodPost, name.Namespace, "", request)
}

// Rename renames a table, and creates the namespace if it is missing. It returns Conflict if the name is taken.
func (c *Client) Rename(ctx context.Context, from, to icebergconfig.Name) error {
	r, err := c.discover(ctx)
	if err != nil {
		return err
	}
	request := object{"source": identifier(from), "destination": identifier(to)}
	err = c.call(ctx, http.MethodPost, r.base+"/tables/rename", request, nil)
	if !errors.Is(err, NotFound) || from.Namespace == to.Namespace {
		return err
	}
	if err := c.createNamespace(ctx, to.Namespace); err != nil {
		return err
	}
	return c.call(ctx, http.MethodPost, r.base+"/tables/rename", request, nil)
}

// createNamespace creates each level. Only the last result counts, because the client may lack permissions on existing parents.
func (c *Client) createNamespace(ctx context.Context, namespace string) error {
	r, err := c.discover(ctx)
	if err != nil {
		return err
	}
	levels := strings.Split(namespace, ".")
	for i := range levels {
		err = c.call(ctx, http.MethodPost, r.base+"/namespaces", object{"namespace": levels[:i+1], "properties": object{}}, nil)
	}
	if errors.Is(err, Conflict) {
		return nil
	}
	return err
}

// Commit sends the difference between base and next, an updated clone of it. It returns Conflict if the table no longer matches base.
func (c *Client) Commit(ctx context.Context, name icebergconfig.Name, base, next *spec.Metadata) (Table, error) {
	return c.callTables(ctx, http.MethodPost, name.Namespace, "/"+url.PathEscape(name.Table), object{
		"identifier":   identifier(name),
		"requirements": requirements(base),
		"updates":      updates(base, next),
	})
}
