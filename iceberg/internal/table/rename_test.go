package table

import (
	"testing"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/internal/config/icebergconfig"
)

func (f *fixture) configureName(namespace, table string) {
	f.id.Name = icebergconfig.Name{Namespace: namespace, Table: table}
	f.restart()
}

func TestListHasTheLastName(t *testing.T) {
	f := newFixture(t)
	for _, name := range []icebergconfig.Name{{Namespace: "a.b", Table: "z"}, {Table: "y"}, {Table: "orders"}} {
		f.configureName(name.Namespace, name.Table)
		f.ok(f.append(1))
		f.ok(f.maintainAfter(0))
		f.equal("entries", must(f.w.List(f.ctx, "cluster", "")), []Entry{{Identity: f.id, Created: f.clock.Now().Local()}})
	}
	f.checkRows(3)
}

func TestExternalTableFollowsItsName(t *testing.T) {
	f := newFixture(t)
	c := f.useMockCatalog()
	f.ok(f.append(1)) // without a name, like a table of release 0.4.0
	f.configureName("sales.eu", "first")
	f.ok(f.maintainAfter(0))
	f.ok(f.append(1))
	f.equal("name", f.table.Name(), "sales.eu.first")

	c.edit(func(*spec.Metadata) { c.tables["taken"] = &spec.Metadata{FormatVersion: 1} })
	f.configureName("", "taken")
	f.fails(f.maintainAfter(0), "another table in the catalog is named lake.raw.taken")
	f.ok(f.append(1))
	f.fails(f.table.Problem(), "table sales.eu.first cannot get the name")

	f.configureName("", "") // finds the table, and leaves it alone
	f.ok(f.maintainAfter(0))
	f.equal("name", f.table.Name(), "sales.eu.first")

	f.configureName("", "taken")
	f.fails(f.maintainAfter(0), "another table")
	c.edit(func(*spec.Metadata) { delete(c.tables, "taken") })
	f.ok(f.maintainAfter(renameBackoff))
	f.ok(f.table.Problem())
	f.equal("name", f.table.Name(), "lake.raw.taken")
	f.checkRows(3)
}

func TestExternalTableNeedsAccessOnlyToItsNamespace(t *testing.T) {
	f := newFixture(t)
	c := f.useMockCatalog()
	c.edit(func(*spec.Metadata) { c.forbidden = "lake\x1fraw" })
	f.fails(f.open(), "403")
	f.configureName("sales", "orders")
	f.ok(f.append(1))
	c.edit(func(*spec.Metadata) { c.forbidden = "sales" })
	f.restart()
	f.fails(f.open(), "403")
}
