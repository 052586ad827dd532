package iceberg

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/iceberg/internal/table"
)

const (
	// separator cannot occur in a topic's name, so the names of tables never collide.
	separator        = "~"
	deadLetterSuffix = separator + "dlq"
	shortIDLength    = 8
)

// Catalog names the tables of the built-in catalog. A topic's current table has the topic's name, and so does the last one of a topic that is
// deleted or has no iceberg.mode. Its earlier tables, and those of the cluster's earlier timelines, have a part of their id appended.
// Clients know the tables by their Identifiers.
type Catalog struct{ s *Service }

// Catalog returns the built-in catalog. It returns nil without a warehouse, or with an external catalog.
func (s *Service) Catalog() *Catalog {
	if s.o.Warehouse == nil || s.o.Config.String("iceberg.catalog.url") != "" {
		return nil
	}
	return &Catalog{s}
}

// ClientConfig returns the properties that readers need to reach the warehouse, apart from credentials.
func (c *Catalog) ClientConfig() map[string]string { return c.s.o.Warehouse.tables.ClientConfig() }

// Tables returns the sorted names of all tables.
func (c *Catalog) Tables(ctx context.Context) ([]string, error) {
	tables, err := c.list(ctx, "")
	return slices.Sorted(maps.Keys(tables)), err
}

// Load returns a table's current metadata. The error matches fs.ErrNotExist if there is no such table.
func (c *Catalog) Load(ctx context.Context, name string) (location string, metadata []byte, err error) {
	image := c.s.o.Image()
	topicName, deadLetters := strings.CutSuffix(name, deadLetterSuffix)
	t, current := c.s.topicNamed(image, topicName)
	var id table.Identity
	if current {
		id = t.table
		id.DeadLetters = deadLetters
	} else if id, err = c.find(ctx, name); err != nil {
		return "", nil, err
	}
	location, metadata, err = c.s.o.Warehouse.tables.ReadMetadata(ctx, id)
	switch {
	case !errors.Is(err, table.ErrNotFound):
		return location, metadata, err
	case current && !deadLetters && t.binding().Applied(image):
		return "", nil, fmt.Errorf("the table is missing from %s on broker %d", c.s.o.Warehouse.tables.Location(id), c.s.o.NodeID)
	}
	return "", nil, fs.ErrNotExist
}

func (c *Catalog) find(ctx context.Context, name string) (table.Identity, error) {
	topic, _, _ := strings.Cut(name, separator)
	if controller.ValidateTopicName(topic) != nil {
		return table.Identity{}, fs.ErrNotExist
	}
	tables, err := c.list(ctx, topic)
	e, ok := tables[name]
	if err == nil && !ok {
		err = fs.ErrNotExist
	}
	return e.Identity, err
}

// list returns the tables of a topic by name, or those of all topics for "".
func (c *Catalog) list(ctx context.Context, topic string) (map[string]table.Entry, error) {
	var entries []table.Entry
	for _, root := range c.s.lineage {
		more, err := c.s.o.Warehouse.tables.List(ctx, root, topic)
		if err != nil {
			return nil, err
		}
		entries = append(entries, more...)
	}
	slices.SortStableFunc(entries, func(a, b table.Entry) int { return a.Created.Compare(b.Created) })
	image := c.s.o.Image()
	latest := map[string]string{} // table ids by topic
	for _, e := range entries {
		if t, ok := c.s.topicNamed(image, e.Topic); ok {
			latest[e.Topic] = t.table.ID
		} else if id, ok := c.s.takenOverTable(image, e.Topic); ok {
			latest[e.Topic] = id.ID
		} else if !e.DeadLetters && e.Root == c.s.lineage[0] {
			latest[e.Topic] = e.ID
		}
	}
	tables := make(map[string]table.Entry, len(entries))
	for _, e := range entries {
		if e.TakenOver {
			continue
		}
		name := e.Topic
		if e.ID != latest[e.Topic] {
			name += separator + e.ID[:shortIDLength]
		}
		if e.DeadLetters {
			name += deadLetterSuffix
		}
		tables[name] = e
	}
	return tables, nil
}
