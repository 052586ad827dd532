package rest

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/registry/internal/state"
	"github.com/streambus/streambus/internal/schema/formats"
)

// entity is a schema in a response.
type entity struct {
	subjectVersion
	ID   state.ID `json:"id"`
	GUID string   `json:"guid"`
	state.Content
	Deleted bool     `json:"deleted,omitempty"`
	MaxID   state.ID `json:"maxId,omitempty"`
}

type subjectVersion struct {
	Subject state.Subject `json:"subject"`
	Version int32         `json:"version"`
}

func entityOf(v *state.Version) *entity {
	return &entity{subjectVersion: subjectVersion{v.Subject, v.Number}, ID: v.ID, GUID: v.GUID.String(), Content: v.Content, Deleted: v.Deleted}
}

func (c *call) format(v state.View, version *state.Version) (e *entity, err error) {
	e = entityOf(version)
	if c.flag("fetchMaxId") {
		e.MaxID = v.HighestID(version.Context)
	}
	format := c.query.Get("format")
	// Confluent's Go client cannot parse an explicit map entry. It counts the entries of map fields, so it gets the same message indexes.
	if format == "" && strings.HasPrefix(c.request.Header.Get("Confluent-Client-Version"), "go/") {
		format = state.MapFields
	}
	e.Text, err = v.Format(version.Schema, format)
	return e, err
}

func formatted(find func(state.View) (*state.Version, error)) query {
	return func(c *call, v state.View) (any, error) {
		version, err := find(v)
		if err != nil {
			return nil, err
		}
		return c.format(v, version)
	}
}

// textOf reduces an endpoint that returns an entity to the schema's text.
func textOf(get endpoint) endpoint {
	return func(c *call) (any, error) {
		body, err := get(c)
		if err != nil {
			return nil, err
		}
		return plainText(body.(*entity).Text), nil
	}
}

func listSchemas(c *call, v state.View) (any, error) {
	return streamed(page(c, v.List(c.context.Qualify(c.query.Get("subjectPrefix")), c.filter(), c.flag("latestOnly")))), nil
}

func listTypes(*call) (any, error) {
	return []formats.Type{formats.JSON, formats.Protobuf, formats.Avro}, nil
}

func (c *call) subjectHint() state.Subject { return c.context.Qualify(c.query.Get("subject")) }

func (c *call) findByID(v state.View) (*state.Version, error) {
	version, _, err := v.ByID(c.id, c.subjectHint())
	return version, err
}

// getByID needs no leader for a known id, because an id never changes its schema.
func getByID(c *call) (any, error) {
	if c.flag("fetchMaxId") {
		return current(formatted(c.findByID))(c)
	}
	v := c.cached()
	if version, exact, err := v.ByID(c.id, c.subjectHint()); err == nil && exact {
		return c.format(v, version)
	}
	return c.available(formatted(c.findByID))
}

func getByGUID(c *call) (any, error) {
	q := formatted(func(v state.View) (*state.Version, error) { return v.ByGUID(c.guid) })
	if body, err := q(c, c.cached()); err == nil {
		return body, nil
	}
	return current(q)(c)
}

func listSubjectsOfID(c *call, v state.View) (any, error) {
	version, err := c.findByID(v)
	if err != nil {
		return nil, err
	}
	subjects := project(v.Uses(version.Schema, c.filter()), func(v *state.Version) state.Subject { return v.Subject })
	return page(c, slices.Compact(subjects)), nil
}

func listVersionsOfID(c *call, v state.View) (any, error) {
	version, err := c.findByID(v)
	if err != nil {
		return nil, err
	}
	uses := page(c, v.Uses(version.Schema, c.filter()))
	return project(uses, func(v *state.Version) subjectVersion { return subjectVersion{v.Subject, v.Number} }), nil
}

func listIDsOfGUID(c *call, v state.View) (any, error) {
	if _, err := v.ByGUID(c.guid); err != nil {
		return nil, err
	}
	type contextID struct {
		Context state.Context `json:"context"`
		ID      state.ID      `json:"id"`
	}
	ids := project(v.UsesOfGUID(c.guid), func(v *state.Version) contextID { return contextID{v.Context, v.ID} })
	return page(c, slices.Compact(ids)), nil
}
