package table

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/table/rest"
	"github.com/streambus/streambus/internal/config/icebergconfig"
)

// externalCatalog commits through a REST catalog, which writes the metadata files.
type externalCatalog struct {
	files  files
	client *rest.Client
	config ExternalCatalog
}

func (c externalCatalog) owner() string {
	return fmt.Sprintf("the catalog %s (warehouse %q, namespace %q)", strings.TrimRight(c.config.URL, "/"), c.config.Warehouse, c.config.Namespace)
}

// names returns the catalog's name for a table that was given a name, and the one to use if another table has that.
func (c externalCatalog) names(id Identity, given icebergconfig.Name) []icebergconfig.Name {
	preferred := given.In(c.config.Namespace)
	fallback := preferred
	fallback.Table += "_" + id.ID[:8]
	if id.DeadLetters {
		preferred.Table += "_dlq"
		fallback.Table += "_dlq"
	}
	return []icebergconfig.Name{preferred, fallback}
}

// load tries every name that the table was given. A name in a forbidden namespace must not hide the table under an earlier one.
func (c externalCatalog) load(ctx context.Context, id Identity) (state, error) {
	history, err := c.files.nameHistory(ctx, id)
	if err != nil {
		return state{}, err
	}
	var notFound, failure error
	tried := map[icebergconfig.Name]bool{}
	for _, record := range append(history, nameRecord{name: id.wantedName()}) {
		for _, name := range c.names(id, record.name) {
			if tried[name] {
				continue
			}
			tried[name] = true
			switch s, err := c.loadNamed(ctx, id, name); {
			case errors.Is(err, ErrNotFound):
				notFound = cmp.Or(notFound, err)
			case errors.Is(err, rest.Forbidden) || errors.Is(err, rest.BadRequest):
				failure = cmp.Or(failure, err)
			default:
				return s, err
			}
		}
	}
	// Brokers may lack access to the default name of a table that has another. Table.Reload still detects a table that they cannot load.
	if id.wantedName() != history[len(history)-1].name && notFound != nil {
		return state{}, errors.Join(notFound, failure)
	}
	return state{}, cmp.Or(failure, notFound)
}

func (c externalCatalog) rename(ctx context.Context, id Identity, from icebergconfig.Name) (icebergconfig.Name, error) {
	names := c.names(id, id.wantedName())
	if slices.Contains(names, from) {
		return from, nil
	}
	switch err := c.client.Rename(ctx, from, names[0]); {
	case errors.Is(err, rest.Conflict):
		return from, fmt.Errorf("another table in the catalog is named %s", names[0])
	case err != nil:
		return from, err
	}
	return names[0], nil
}

// loadNamed also returns ErrNotFound if the name belongs to another table.
func (c externalCatalog) loadNamed(ctx context.Context, id Identity, name icebergconfig.Name) (state, error) {
	response, err := c.client.Load(ctx, name)
	if errors.Is(err, rest.NotFound) {
		return state{}, fmt.Errorf("%w: %v", ErrNotFound, err) // the response may be a proxy's, or concern a metadata file
	} else if err != nil {
		return state{}, err
	}
	var header struct{ Properties map[string]string } // another table may have any format version
	if err := json.Unmarshal(response.Metadata, &header); err != nil {
		return state{}, fmt.Errorf("invalid metadata of table %s: %w", name, err)
	}
	if header.Properties[idProperty] != id.key() {
		return state{}, ErrNotFound
	}
	return c.parse(id, name, response)
}

func (c externalCatalog) parse(id Identity, name icebergconfig.Name, response rest.Table) (state, error) {
	if response.MetadataLocation == "" {
		return state{}, fmt.Errorf("the catalog returned no metadata location for table %s", name)
	}
	m, err := c.files.parseMetadata(id, response.MetadataLocation, response.Metadata)
	return state{name: name, location: response.MetadataLocation, metadata: m}, err
}

func (c externalCatalog) create(ctx context.Context, id Identity, m *spec.Metadata) (state, error) {
	names := c.names(id, id.wantedName())
	for _, name := range names {
		response, err := c.client.Create(ctx, name, m)
		if err == nil {
			return c.parse(id, name, response)
		}
		if !errors.Is(err, rest.Conflict) {
			return state{}, err
		}
		if _, err := c.loadNamed(ctx, id, name); !errors.Is(err, ErrNotFound) {
			return state{}, cmp.Or(err, ErrConflict)
		}
	}
	return state{}, fmt.Errorf("the names %q belong to other tables in %s; rename or drop one of them", names, c.owner())
}

func (c externalCatalog) commit(ctx context.Context, id Identity, base state, next *spec.Metadata) (state, error) {
	// Requirements cannot detect a changed property, or a new tag on a snapshot that this commit expires.
	if err := c.verify(ctx, id, base); err != nil {
		return state{}, err
	}
	response, err := c.client.Commit(ctx, base.name, base.metadata, next)
	if errors.Is(err, rest.Conflict) {
		return state{}, fmt.Errorf("%w: %v", ErrConflict, err)
	} else if err != nil {
		return state{}, err
	}
	s, err := c.parse(id, base.name, response)
	if err == nil && s.metadata.Refs[spec.MainBranch].SnapshotID != next.Refs[spec.MainBranch].SnapshotID {
		// Some catalogs respond with the latest version. Adopting it would hide the other commit from the caller.
		return state{}, errors.New("the catalog accepted the commit, but its current snapshot is already another one")
	}
	return s, err
}

func (c externalCatalog) verify(ctx context.Context, _ Identity, s state) error {
	response, err := c.client.Load(ctx, s.name)
	if errors.Is(err, rest.NotFound) || err == nil && response.MetadataLocation != s.location {
		return ErrConflict
	}
	return err
}
