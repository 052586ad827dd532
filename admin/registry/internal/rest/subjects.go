package rest

import (
	"fmt"
	"slices"

	"github.com/streambus/streambus/admin/registry/internal/state"
)

func listSubjects(c *call, v state.View) (any, error) {
	prefix := c.context.Qualify(c.query.Get("subjectPrefix"))
	if !c.scoped && !c.query.Has("subjectPrefix") {
		prefix = state.AllContexts
	}
	return page(c, v.Subjects(prefix, c.filter())), nil
}

func listVersions(c *call, v state.View) (any, error) {
	versions, err := v.Versions(c.subject, c.filter())
	return project(page(c, versions), func(v *state.Version) int32 { return v.Number }), err
}

func getVersion(c *call) (any, error) {
	q := formatted(func(v state.View) (*state.Version, error) { return v.Version(c.subject, c.version, c.filter()) })
	if c.version == state.Latest {
		return current(q)(c)
	}
	return c.available(q)
}

func getByMetadata(c *call, v state.View) (any, error) {
	values := c.query["value"]
	if len(values) != len(c.query["key"]) {
		return nil, state.BadRequest.With("Each key parameter needs a value parameter.")
	}
	properties := map[string]string{}
	for i, key := range c.query["key"] {
		properties[key] = values[i]
	}
	version, err := v.LatestWithProperties(c.subject, properties, c.filter())
	if err != nil {
		return nil, err
	}
	return c.format(v, version)
}

func listReferrers(c *call, v state.View) (any, error) {
	version, err := v.Version(c.subject, c.version, state.IncludeDeleted)
	if err != nil {
		return nil, err
	}
	ids := project(v.Referrers(version), func(v *state.Version) state.ID { return v.ID })
	slices.Sort(ids)
	return page(c, slices.Compact(ids)), nil
}

func lookUp(c *call) (any, error) {
	r, err := c.decodeSchema()
	if err != nil {
		return nil, err
	}
	return c.available(formatted(func(v state.View) (*state.Version, error) { return v.LookUp(c.subject, r, c.filter()) }))
}

func register(c *call) (any, error) {
	r, err := c.decodeSchema()
	if err != nil {
		return nil, err
	}
	decide := func(v state.View) (change, error) {
		result := change{subject: v.Dealias(c.subject)}
		version, records, err := v.Register(c.subject, r)
		if err != nil {
			return result, err
		}
		result.records = records
		result.detail = fmt.Sprintf("version=%d id=%d", version.Number, version.ID)
		result.body, err = c.format(v, version)
		return result, err
	}
	if v, isCurrent := c.recent(); !isCurrent {
		if known, err := decide(v); err == nil && len(known.records) == 0 {
			return known.body, nil
		}
	}
	return c.commit(decide)
}

func checkCompatibility(c *call) (any, error) {
	r, err := c.decodeSchema()
	if err != nil {
		return nil, err
	}
	return current(func(c *call, v state.View) (any, error) {
		messages, err := v.Check(c.subject, c.version, r)
		verdict := map[string]any{"is_compatible": len(messages) == 0}
		if c.flag("verbose") {
			verdict["messages"] = append([]string{}, messages...)
		}
		return verdict, err
	})(c)
}

// Deletes do not follow aliases: a principal that may only configure one subject could otherwise redirect a delete to another.

func deleteVersion(c *call) (any, error) {
	permanent := c.flag("permanent")
	return c.commit(func(v state.View) (change, error) {
		number, records, err := v.DeleteVersion(c.subject, c.version, permanent)
		return change{records, number, c.subject, fmt.Sprintf("permanent=%t version=%d", permanent, max(number, c.version))}, err
	})
}

func deleteSubject(c *call) (any, error) {
	permanent := c.flag("permanent")
	return c.commit(func(v state.View) (change, error) {
		numbers, records, err := v.DeleteSubject(c.subject, permanent)
		return change{records, numbers, c.subject, fmt.Sprintf("permanent=%t versions=%v", permanent, numbers)}, err
	})
}
