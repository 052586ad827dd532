// Package icebergconfig parses the topic configs that name and partition an Iceberg table. Package config validates values with it, the
// controller keeps names unique, and package iceberg applies them. It knows nothing of tables. Start with name.go.
package icebergconfig

import (
	"cmp"
	"regexp"
	"strings"
)

// DefaultNamespace is the namespace of the built-in catalog for topics without iceberg.table.namespace.
const DefaultNamespace = "default"

// maxNameLength is that of a topic's name.
const maxNameLength = 249

// Name identifies a table in a catalog.
type Name struct {
	Namespace string // dots separate its levels; empty for the catalog's default
	Table     string
}

// NameOf returns the name of a topic's table, given its iceberg.table.* configs. With replaceDots, the default has underscores for the
// topic's dots, which engines take for separators. Kafka's rule against colliding topic names keeps such names unique.
func NameOf(topic string, configured Name, replaceDots bool) Name {
	if replaceDots {
		topic = strings.ReplaceAll(topic, ".", "_")
	}
	return Name{configured.Namespace, cmp.Or(configured.Table, topic)}
}

// In returns the name in a catalog with the given default namespace.
func (n Name) In(defaultNamespace string) Name {
	return Name{cmp.Or(n.Namespace, defaultNamespace), n.Table}
}

// Lower returns the name in lower case, which is how Trino requests every table.
func (n Name) Lower() Name { return Name{strings.ToLower(n.Namespace), strings.ToLower(n.Table)} }

// String returns namespace.table.
func (n Name) String() string { return n.Namespace + "." + n.Table }

var (
	tableName = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)
	namespace = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)
)

// ValidTable reports whether text is a valid iceberg.table.name other than the default.
func ValidTable(text string) bool { return len(text) <= maxNameLength && tableName.MatchString(text) }

// ValidNamespace reports whether text is a valid iceberg.table.namespace other than the default.
func ValidNamespace(text string) bool {
	return len(text) <= maxNameLength && namespace.MatchString(text)
}
