package iceberg

import (
	"cmp"
	"context"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/iceberg/internal/table"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/config/icebergconfig"
)

// Clients know a table by an identifier: the namespace and the name that its topic's configs have chosen. An identifier is only ever
// translated to the table's name in Tables and Load, which begins with its topic. So no choice of names can bypass a topic's ACLs.

// tableName returns the name that a topic's configs choose.
func tableName(topic string, c config.TopicIceberg) icebergconfig.Name {
	return icebergconfig.NameOf(topic, icebergconfig.Name{Namespace: c.Namespace, Table: c.TableName}, c.Mode.TopLevel())
}

// Identifiers returns the names of Tables by the namespace and the name under which clients know them. Dots separate a namespace's levels.
func (c *Catalog) Identifiers(ctx context.Context) (map[[2]string]string, error) {
	tables, err := c.list(ctx, "")
	if err != nil {
		return nil, err
	}
	image := c.s.o.Image()
	owners := configuredNames(image)
	nameOf := func(name string, e table.Entry) icebergconfig.Name {
		if t, ok := c.s.topicNamed(image, e.Topic); ok && isLatest(name) {
			e.Name = t.table.Name
		}
		return icebergconfig.NameOf(e.Topic, e.Name, false).In(icebergconfig.DefaultNamespace)
	}
	// A name that no topic has now belongs to the newest table that had it.
	for _, name := range newestFirst(tables) {
		if e := tables[name]; name == e.Topic && owners[nameOf(name, e)] == "" {
			owners[nameOf(name, e)] = e.Topic
		}
	}
	identifiers := make(map[[2]string]string, len(tables))
	for name, e := range tables {
		chosen := nameOf(name, e)
		if !isLatest(name) || owners[chosen] != e.Topic {
			chosen.Table += separator + e.ID[:shortIDLength]
		}
		if e.DeadLetters {
			chosen.Table += deadLetterSuffix
		}
		identifiers[[2]string{chosen.Namespace, chosen.Table}] = name
	}
	return identifiers, nil
}

// Resolve returns the name in Tables of an identifier, or fs.ErrNotExist. For a topic's current table it does not read the warehouse, so
// that table may not exist yet.
func (c *Catalog) Resolve(ctx context.Context, namespace, name string) (string, error) {
	base, _ := strings.CutSuffix(name, deadLetterSuffix)
	if topic, ok := configuredNames(c.s.o.Image())[icebergconfig.Name{Namespace: namespace, Table: base}]; ok {
		return topic + name[len(base):], nil
	}
	identifiers, err := c.Identifiers(ctx)
	if err != nil {
		return "", err
	}
	return findIdentifier(identifiers, icebergconfig.Name{Namespace: namespace, Table: name})
}

// findIdentifier prefers the exact identifier. Otherwise it ignores case, as Trino and DuckDB do, unless several tables then match.
func findIdentifier(identifiers map[[2]string]string, wanted icebergconfig.Name) (string, error) {
	if name, ok := identifiers[[2]string{wanted.Namespace, wanted.Table}]; ok {
		return name, nil
	}
	var matches []string
	for id, name := range identifiers {
		if (icebergconfig.Name{Namespace: id[0], Table: id[1]}).Lower() == wanted.Lower() {
			matches = append(matches, name)
		}
	}
	if len(matches) != 1 {
		return "", fs.ErrNotExist
	}
	return matches[0], nil
}

// configuredNames returns the topics with an iceberg.mode by their tables' names. The controller keeps those unique, but one of an earlier
// release does not. A topic then keeps its own name, and otherwise the first topic wins.
func configuredNames(image *controller.Image) map[icebergconfig.Name]string {
	owners := map[icebergconfig.Name]string{}
	for t := range image.Topics() {
		c := config.IcebergOf(image.Config(controller.TopicConfig, t.Name))
		if c.Mode == "" {
			continue
		}
		name := tableName(t.Name, c).In(icebergconfig.DefaultNamespace)
		if other, taken := owners[name]; !taken || t.Name == name.Table || other != name.Table && t.Name < other {
			owners[name] = t.Name
		}
	}
	return owners
}

// isLatest reports whether a name of Tables is that of a topic's latest table, or of its dead-letter table.
func isLatest(name string) bool {
	return !strings.Contains(strings.TrimSuffix(name, deadLetterSuffix), separator)
}

func newestFirst(tables map[string]table.Entry) []string {
	return slices.SortedFunc(maps.Keys(tables), func(a, b string) int {
		return cmp.Or(tables[b].Created.Compare(tables[a].Created), cmp.Compare(a, b))
	})
}
