package schemacli

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/schema/client"
	"github.com/streambus/streambus/internal/schema/formats"
)

type versionKey struct {
	subject string
	version int32
}

func keyOf(s *client.Schema) versionKey { return versionKey{s.Subject, s.Version} }

func (k versionKey) String() string { return fmt.Sprintf("version %d of %s", k.version, k.subject) }

type idKey struct {
	context string
	id      uint32
}

func idOf(s *client.Schema) idKey { return idKey{client.ContextPrefix(s.Subject), s.ID} }

type settingKey struct {
	setting Setting
	subject string
}

var globalMode = settingKey{Mode, ""}

// snapshot is the content of a registry, soft-deleted versions included.
type snapshot struct {
	versions Versions
	byKey    map[versionKey]*client.Schema
	byID     map[idKey]*client.Schema
	settings map[settingKey]Fields // in the form that PUT takes

	highestIDs map[string]uint32 // by context prefix
}

func readSnapshot(ctx context.Context, c *client.Client) (*snapshot, error) {
	subjects, err := ListSubjects(ctx, c, true)
	if err != nil {
		return nil, err
	}
	s := &snapshot{byKey: map[versionKey]*client.Schema{}, byID: map[idKey]*client.Schema{}, settings: map[settingKey]Fields{}}
	scopes := []string{""}
	for _, subject := range subjects {
		versions, err := ListVersions(ctx, c, subject, true)
		if err != nil {
			return nil, fmt.Errorf("subject %s: %w", subject, err)
		}
		for _, v := range versions {
			if v.Subject != subject {
				return nil, fmt.Errorf("subject %s is an alias of %s, which hides its own versions: remove the alias during the copy", subject, v.Subject)
			}
			s.byKey[keyOf(v)] = v
			s.byID[idOf(v)] = v
		}
		s.versions = append(s.versions, versions...)
		scopes = append(scopes, client.ContextPrefix(subject), subject)
	}
	slices.Sort(scopes)
	for _, scope := range slices.Compact(scopes) {
		for _, setting := range []Setting{Config, Mode} {
			if err := s.readSetting(ctx, c, settingKey{setting, scope}); err != nil {
				return nil, err
			}
		}
	}
	return s, s.readHighestIDs(ctx, c)
}

func (s *snapshot) readSetting(ctx context.Context, c *client.Client, key settingKey) error {
	var fields Fields
	err := c.Get(ctx, key.setting.path(key.subject), &fields)
	if client.Status(err) == http.StatusNotFound {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", key.setting.path(key.subject), err)
	}
	if level, ok := fields["compatibilityLevel"]; ok {
		fields["compatibility"] = level
		delete(fields, "compatibilityLevel")
	}
	// Registries answer with the global value for contexts, and some for a subject's mode. Copying it would end the inheritance.
	mayBeInherited := key.setting == Mode || key.subject == client.ContextPrefix(key.subject)
	if !mayBeInherited || !reflect.DeepEqual(fields, s.settings[settingKey{key.setting, ""}]) {
		s.settings[key] = fields
	}
	return nil
}

func (s *snapshot) referenced(r formats.Reference) (*client.Schema, error) {
	key := versionKey{r.Subject, r.Version}
	if s.byKey[key] == nil {
		return nil, fmt.Errorf("%s is missing", key)
	}
	return s.byKey[key], nil
}

// normalized returns a text that is equal for equivalent schemas.
func (s *snapshot) normalized(ctx context.Context, schema *client.Schema) string {
	parsed, err := schema.Parse(ctx, s.referenced)
	if err != nil {
		return schema.Text
	}
	_, text := parsed.Identity()
	return text
}

// parseImports fails with the versions that an import would reject. It warns of those that can be imported, but not used for everything.
func (p *copyPlan) parseImports(ctx context.Context) (warnings []string, err error) {
	var failures []string
	for _, s := range p.imports {
		parsed, err := s.Parse(ctx, p.source.referenced)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err != nil {
			failures = append(failures, fmt.Sprintf("%s (id %d): %v", keyOf(s), s.ID, err))
		} else if err := parsed.Prepare(); err != nil {
			warnings = append(warnings, fmt.Sprintf("%s (id %d) is served, but conversions or compatibility checks will fail: %v", keyOf(s), s.ID, err))
		}
	}
	if len(failures) > 0 {
		return nil, fmt.Errorf("these schemas cannot be parsed; delete them permanently at the source, or adopt its topic instead:\n  %s", strings.Join(failures, "\n  "))
	}
	return warnings, nil
}

// copyPlan lists the writes of a copy.
type copyPlan struct {
	source, destination *snapshot
	visited             map[versionKey]bool

	imports, deletes Versions     // each version after those that it refers to
	settings         []settingKey // configs before modes, which may forbid changing them
}

func planCopy(ctx context.Context, source, destination *snapshot) (*copyPlan, error) {
	p := &copyPlan{source: source, destination: destination, visited: map[versionKey]bool{}}
	for _, s := range source.versions {
		if err := p.add(ctx, s); err != nil {
			return nil, err
		}
	}
	for key, fields := range source.settings {
		if key != globalMode && !reflect.DeepEqual(fields, destination.settings[key]) {
			p.settings = append(p.settings, key)
		}
	}
	slices.SortFunc(p.settings, func(a, b settingKey) int {
		return cmp.Or(cmp.Compare(a.setting, b.setting), cmp.Compare(a.subject, b.subject))
	})
	return p, nil
}

func (p *copyPlan) add(ctx context.Context, s *client.Schema) error {
	if p.visited[keyOf(s)] {
		return nil
	}
	p.visited[keyOf(s)] = true
	for _, r := range s.Source().References {
		key := versionKey{r.Subject, r.Version}
		if p.source.byKey[key] == nil {
			return fmt.Errorf("%s refers to %s, which the source does not list", keyOf(s), key)
		}
		if err := p.add(ctx, p.source.byKey[key]); err != nil {
			return err
		}
	}
	present := p.destination.byKey[keyOf(s)]
	if present != nil && present.ID != s.ID {
		return fmt.Errorf("%s has id %d at the source and %d at the destination", keyOf(s), s.ID, present.ID)
	}
	if holder := p.destination.byID[idOf(s)]; holder != nil && !p.equivalent(ctx, s, holder) {
		return fmt.Errorf("id %d of %s belongs to a different schema at the destination, %s", s.ID, keyOf(s), keyOf(holder))
	}
	if present == nil || present.Deleted && !s.Deleted {
		p.imports = append(p.imports, s)
	}
	if s.Deleted && (present == nil || !present.Deleted) {
		p.deletes = append(p.deletes, s)
	}
	return nil
}

func (p *copyPlan) equivalent(ctx context.Context, source, destination *client.Schema) bool {
	return source.Type == destination.Type && slices.Equal(source.Source().References, destination.Source().References) &&
		(source.Text == destination.Text || p.source.normalized(ctx, source) == p.destination.normalized(ctx, destination))
}
