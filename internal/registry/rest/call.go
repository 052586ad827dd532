package rest

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/streambus/streambus/internal/registry"
)

// call is one request with its parsed parameters.
type call struct {
	*Handler
	request *http.Request
	access  access

	context registry.Context
	scoped  bool             // the path starts with /contexts/NAME
	subject registry.Subject // the context, if the path has no subject
	version int32
	id      registry.ID
	guid    registry.GUID

	query         url.Values
	offset, limit int // a limit below 1 is none
}

func (c *call) parsePath(names, values []string) error {
	for i, value := range values {
		switch names[i] {
		case "{context}":
			c.context = registry.ParseContext(value)
			c.subject = c.context.Qualify("")
		case "{subject}":
			c.subject = c.context.Qualify(value)
		case "{version}":
			n, err := strconv.ParseInt(value, 10, 32)
			if c.version = int32(n); strings.EqualFold(value, "latest") {
				c.version = registry.Latest
			} else if err != nil || c.version < 1 && c.version != registry.Latest {
				return registry.InvalidVersion.With("Invalid version %q: expected a number from 1 to 2147483647, or latest.", value)
			}
		case "{id}":
			n, err := strconv.ParseInt(value, 10, 32)
			if c.id = registry.ID(n); err != nil {
				return registry.SchemaNotFound.With("Schema %s not found", value)
			}
		case "{guid}":
			var ok bool
			if c.guid, ok = registry.ParseGUID(value); !ok {
				return registry.SchemaNotFound.With("Schema %s not found", value)
			}
		}
	}
	return nil
}

// parseQuery rejects malformed values. Unknown parameters pass, because newer clients send their defaults.
func (c *call) parseQuery() (err error) {
	if c.query, err = url.ParseQuery(c.request.URL.RawQuery); err != nil {
		return registry.BadRequest.With("Invalid query: %v", err)
	}
	for name := range c.query {
		value := c.query.Get(name)
		switch name {
		case "offset":
			c.offset, err = strconv.Atoi(value)
		case "limit":
			c.limit, err = strconv.Atoi(value)
		case "deleted", "deletedOnly", "permanent", "normalize", "verbose", "force", "latestOnly", "defaultToGlobal", "fetchMaxId":
			_, err = strconv.ParseBool(value)
		}
		if err != nil || c.offset < 0 {
			return registry.BadRequest.With("Invalid value %q of the parameter %s.", value, name)
		}
	}
	return nil
}

func (c *call) flag(name string) bool {
	if !c.query.Has(name) {
		return false
	}
	set, _ := strconv.ParseBool(c.query.Get(name)) // parseQuery has checked it
	return set
}

func (c *call) filter() registry.Filter {
	switch {
	case c.flag("deletedOnly"):
		return registry.OnlyDeleted
	case c.flag("deleted"):
		return registry.IncludeDeleted
	}
	return registry.Live
}

// page applies offset and limit. The result is never nil, which would be encoded as null.
func page[T any](c *call, list []T) []T {
	if c.offset >= len(list) {
		return []T{}
	}
	if list = list[c.offset:]; c.limit > 0 && c.limit < len(list) {
		return list[:c.limit]
	}
	return list
}

func project[T any](versions []*registry.Version, field func(*registry.Version) T) []T {
	list := make([]T, len(versions))
	for i, v := range versions {
		list[i] = field(v)
	}
	return list
}

func (c *call) decode(v any) error {
	body, err := c.server.ReadBody(c.request)
	if err != nil {
		return err
	}
	if !utf8.Valid(body) {
		return registry.BadRequest.With("The request body is not UTF-8.")
	}
	if err := json.Unmarshal(bytes.TrimPrefix(body, []byte("\ufeff")), v); err != nil {
		return registry.BadRequest.With("Invalid request body: %v", err)
	}
	return nil
}

func (c *call) decodeSchema() (registry.Request, error) {
	var body struct {
		registry.Request
		SchemaTagsToAdd, SchemaTagsToRemove []json.RawMessage
	}
	err := c.decode(&body)
	if err == nil && len(body.SchemaTagsToAdd)+len(body.SchemaTagsToRemove) > 0 {
		err = registry.InvalidRequest.With("Editing schema tags is not supported.")
	}
	body.Normalize = c.flag("normalize")
	return body.Request, err
}
