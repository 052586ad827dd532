package rpc

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/streambus/streambus/admin/api"
)

// rows maps the field names of a response to its lists.
type rows map[string]any

// toResponse fills a message from the result of a function of package operations. Both have the same field names in JSON.
func toResponse[M proto.Message](m M, result any) (M, error) {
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

// checkKeys rejects keys that would be ambiguous in the output of pairs.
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
