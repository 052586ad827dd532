package rest

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/streambus/streambus/admin/registry/internal/state"
)

// call is one request with its parsed parameters.
type call struct {
	*Handler
	request *http.Request
	access  access

	context state.Context
	scoped  bool          // the path starts with /contexts/NAME
	subject state.Subject // the context, if the path has no subject
	version int32
	id      state.ID
	guid    state.GUID

	query         url.Values
	offset, limit int // a limit below 1 is none
}

func (c *call) parsePath(names, values []string) error {
	for i, value := range values {
		switch names[i] {
		case "{context}":
			c.context = state.ParseContext(value)
			c.subject = c.context.Qualify("")
		case "{subject}":
			c.subject = c.context.Qualify(value)
		case "{version}":
			n, err := strconv.ParseInt(value, 10, 32)
			if c.version = int32(n); strings.EqualFold(value, "latest") {
				c.version = state.Latest
			} else if err != nil || c.version < 1 && c.version != state.Latest {
				return state.InvalidVersion.With("Invalid version %q: expected a number from 1 to 2147483647, or latest.", value)
			}
		case "{id}":
			n, err := strconv.ParseInt(value, 10, 32)
			if c.id = state.ID(n); err != nil {
				return state.SchemaNotFound.With("Schema %s not found", value)
			}
		case "{guid}":
			var ok bool
			if c.guid, ok = state.ParseGUID(value); !ok {
				return state.SchemaNotFound.With("Schema %s not found", value)
			}
		}
	}
	return nil
}

// parseQuery rejects malformed values. Unknown parameters pass, because newer clients send their defaults.
func (c *call) parseQuery() (err error) {
	if c.query, err = url.ParseQuery(c.request.URL.RawQuery); err != nil {
		return state.BadRequest.With("Invalid query: %v", err)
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
			return state.BadRequest.With("Invalid value %q of the parameter %s.", value, name)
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

func (c *call) filter() state.Filter {
	switch {
	case c.flag("deletedOnly"):
		return state.OnlyDeleted
	case c.flag("deleted"):
		return state.IncludeDeleted
	}
	return state.Live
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

func project[T any](versions []*state.Version, field func(*state.Version) T) []T {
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
		return state.BadRequest.With("The request body is not UTF-8.")
	}
	if err := json.Unmarshal(bytes.TrimPrefix(body, []byte("\ufeff")), v); err != nil {
		return state.BadRequest.With("Invalid request body: %v", err)
	}
	return nil
}

func (c *call) decodeSchema() (state.Request, error) {
	var body struct {
		state.Request
		SchemaTagsToAdd, SchemaTagsToRemove []json.RawMessage
		PropagateSchemaTags                 bool
	}
	err := c.decode(&body)
	if err == nil && (len(body.SchemaTagsToAdd)+len(body.SchemaTagsToRemove) > 0 || body.PropagateSchemaTags) {
		err = state.InvalidRequest.With("Editing schema tags is not supported.")
	}
	body.Normalize = c.flag("normalize")
	return body.Request, err
}
