package ui

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/security"
)

// The menu, tabs and links omit the pages that would reject the user. They use this node's copy of the ACLs, and not visit.allowed: every page
// has them, also while no broker responds.

func (v *visit) mayOnCluster(operation kmsg.ACLOperation) bool {
	return v.rights(operation, kmsg.ACLResourceTypeCluster, security.TheCluster)
}

// mayDescribeConfigs checks one resource or, if name is empty, whether there may be any. The latter ignores implied operations.
func (v *visit) mayDescribeConfigs(on kmsg.ACLResourceType, name string) bool {
	return v.rights(kmsg.ACLOperationDescribeConfigs, on, name) || (name == "" && v.rights(kmsg.ACLOperationAlterConfigs, on, name))
}

// linkIf returns a URL, or else no link.
func linkIf(may bool, to string) string {
	if may {
		return to
	}
	return ""
}

// entry is an item of the navigation menu. Icon is an SVG path in a 16 by 16 view box.
type entry struct{ Text, To, Icon string }

func (v *visit) menu() []entry {
	describes := v.mayOnCluster(kmsg.ACLOperationDescribe)
	access := ""
	if tabs := v.accessTabs(); len(tabs) > 0 {
		access = tabs[0].To
	}
	return slices.DeleteFunc([]entry{
		{"Overview", "/", "M2 2h5v6H2zM9 2h5v4H9zM2 10h5v4H2zM9 8h5v6H9z"},
		{"Topics", "/topics", "M2 4l6-2 6 2-6 2zM2 8l6 2 6-2M2 12l6 2 6-2"},
		{"Consumer groups", "/groups", "M6 7a2.5 2.5 0 1 0 0-5 2.5 2.5 0 0 0 0 5zM1.500 14v-2a3 3 0 0 1 3-3h3a3 3 0 0 1 3 3v2M11 2.500a2.500 2.500 0 0 1 0 4.500M12 9.200a3 3 0 0 1 2.500 3V14"},
		{"Clients", "/clients", "M2 3h12v8H2zM8 11v3M5 14h6"},
		{"Schemas", "/schemas", "M6 2C2 2 6 8 2 8c4 0 0 6 4 6M10 2c4 0 0 6 4 6-4 0 0 6-4 6"},
		{"Transactions", "/transactions", "M2 5h11l-3-3M14 11H3l3 3"},
		{"Nodes", "/brokers", "M2 2h12v5H2zM2 9h12v5H2zM4.500 4.500h1M4.500 11.500h1"},
		{"Configs", linkIf(len(v.configKinds()) > 0, "/configs"), "M2 4h7M13 4h1M9 2.500v3h4v-3zM2 12h1M7 12h7M3 10.500v3h4v-3z"},
		{"Tiered storage", linkIf(describes, "/tiered-storage"), "M4.500 13a3 3 0 0 1-.500-5.950 4 4 0 0 1 7.900-.500A3.250 3.250 0 0 1 11.500 13z"},
		{"Backups", linkIf(describes, "/backups"), "M2 2.500h12v3H2zM3 5.500v8h10v-8M6.500 8.500h3"},
		{"Cluster links", linkIf(describes, "/links"), "M6.500 5H4.500a3 3 0 0 0 0 6h2M9.500 5h2a3 3 0 0 1 0 6h-2M5.500 8h5"},
		{"Security", access, "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2M8 10v1.500"},
		{"Audit log", linkIf(describes, "/audit"), "M3 2h10v12H3zM5.500 5.500h5M5.500 8h5M5.500 10.500h3"},
		{"Diagnostics", linkIf(describes, "/diagnostics"), "M1.500 8h3l2-5 3 10 2-5h3"},
	}, func(e entry) bool { return e.To == "" })
}

// In reports whether the page belongs to a menu entry.
func (p *page) In(entry string) bool {
	return p.Path == entry || (entry != "/" && strings.HasPrefix(p.Path, strings.TrimSuffix(entry, "s")))
}
