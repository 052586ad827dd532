package groups

import (
	"slices"
	"strings"
)

// listGroups returns the groups that match the filters, sorted by ID. An unknown state or type in a filter matches no
// group. Kafka: GroupMetadataManager.listGroups.
func (m *Machine) listGroups(in ListGroups) []ListedGroup {
	out := []ListedGroup{}
	states := filter{in.States, map[string]bool{}}
	types := filter{in.Types, map[string]bool{}}
	for _, g := range m.sortedGroups() {
		row := ListedGroup{Group: g.id, ProtocolType: g.kind.ProtocolType(), State: g.kind.State(), Type: g.kind.Type()}
		if states.matches(row.State) && types.matches(row.Type) {
			out = append(out, row)
		}
	}
	return out
}

// filter caches its results, so that a long list of names is not searched for every group.
type filter struct {
	names   []string
	results map[string]bool
}

func (f filter) matches(value string) bool {
	result, ok := f.results[value]
	if !ok {
		result = len(f.names) == 0 || slices.ContainsFunc(f.names, func(name string) bool {
			return strings.EqualFold(strings.TrimSpace(name), value)
		})
		f.results[value] = result
	}
	return result
}
