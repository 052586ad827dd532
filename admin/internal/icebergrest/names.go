package icebergrest

import (
	"context"
	"io/fs"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/config/icebergconfig"
)

// levelSeparator separates the levels of a namespace in a request. Within this package, dots do.
const levelSeparator = "\x1f"

// namer is implemented by a Catalog whose clients know tables by other identifiers than their names in Tables and Load.
type namer interface {
	// Identifiers returns the names of Tables by the namespace and the name under which clients know them.
	Identifiers(context.Context) (map[[2]string]string, error)
	// Resolve returns the name in Tables of an identifier, or fs.ErrNotExist.
	Resolve(ctx context.Context, namespace, name string) (string, error)
}

// plainNames is the namer of any other Catalog. It puts all tables in the default namespace.
type plainNames struct{ Catalog }

func (p plainNames) Identifiers(ctx context.Context) (map[[2]string]string, error) {
	names, err := p.Tables(ctx)
	identifiers := make(map[[2]string]string, len(names))
	for _, name := range names {
		identifiers[[2]string{icebergconfig.DefaultNamespace, name}] = name
	}
	return identifiers, err
}

func (plainNames) Resolve(_ context.Context, namespace, name string) (string, error) {
	if namespace != icebergconfig.DefaultNamespace {
		return "", fs.ErrNotExist
	}
	return name, nil
}

func (c *call) namer() namer {
	if n, ok := c.o.Catalog.(namer); ok {
		return n
	}
	return plainNames{c.o.Catalog}
}

// parseNamespace also accepts dots between the levels, as engines without nested namespaces send them.
func parseNamespace(text string) string { return strings.ReplaceAll(text, levelSeparator, ".") }

// visibleTables returns the sorted names of the tables that the client may describe, by namespace. A namespace exists if it is the
// default one, or if it or a descendant has such a table.
func (c *call) visibleTables() (map[string][]string, error) {
	identifiers, err := c.namer().Identifiers(c.request.Context())
	if err != nil {
		return nil, c.warehouseError(err)
	}
	may := c.o.Rights(c.who)
	namespaces := map[string][]string{icebergconfig.DefaultNamespace: nil}
	for id, name := range identifiers {
		if topic, valid := topicOf(name); !valid || !may(kmsg.ACLOperationDescribe, kmsg.ACLResourceTypeTopic, topic) {
			continue
		}
		namespaces[id[0]] = append(namespaces[id[0]], id[1])
		for parent := parentOf(id[0]); parent != ""; parent = parentOf(parent) {
			if _, known := namespaces[parent]; !known {
				namespaces[parent] = nil
			}
		}
	}
	return namespaces, nil
}

func parentOf(namespace string) string {
	return namespace[:max(strings.LastIndexByte(namespace, '.'), 0)]
}

// findNamespaces returns given if it exists, and otherwise the namespaces that equal it if case is ignored.
func findNamespaces(namespaces map[string][]string, given string) (matches []string) {
	if _, exists := namespaces[given]; exists {
		return []string{given}
	}
	for name := range namespaces {
		if strings.EqualFold(name, given) {
			matches = append(matches, name)
		}
	}
	return matches
}

// tablesIn returns the visible tables of a namespace, or an error if it does not exist for the client.
func (c *call) tablesIn(namespace string) (names []string, err error) {
	namespaces, err := c.visibleTables()
	if err != nil {
		return nil, err
	}
	matches := findNamespaces(namespaces, namespace)
	if len(matches) == 0 {
		return nil, noSuchNamespace(namespace)
	}
	for _, match := range matches {
		names = append(names, namespaces[match]...)
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (c *call) checkNamespace(namespace string) error {
	if namespace == icebergconfig.DefaultNamespace {
		return nil
	}
	_, err := c.tablesIn(namespace)
	return err
}

func noSuchNamespace(namespace string) error {
	return errNoNamespace.with("namespace %.300q does not exist: tables are in %q, unless their topic has iceberg.table.namespace",
		namespace, icebergconfig.DefaultNamespace)
}
