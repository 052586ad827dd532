package rpc

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/streambus/streambus/admin/api"
)

// rows are lists of an answer by the names of their fields.
type rows map[string]any

// answer sets the fields of a message from what a function of package cli has returned. Both have the same names in JSON.
func answer[M proto.Message](m M, result any) (M, error) {
	return m, api.Convert(result, m)
}

// pairs returns a map as key=value, as the command line takes them.
func pairs(m map[string]string) []string {
	list := make([]string, 0, len(m))
	for _, key := range slices.Sorted(maps.Keys(m)) {
		list = append(list, key+"="+m[key])
	}
	return list
}

// checkKeys refuses names that would change their meaning in pairs.
func checkKeys(field string, m map[string]string) error {
	for key := range m {
		for _, c := range key {
			if c == '=' || c <= ' ' {
				return invalid("%s: %.60q is not a valid name", field, key)
			}
		}
		if key == "" {
			return invalid("%s: a name is empty", field)
		}
	}
	return nil
}
