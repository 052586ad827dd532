package cli

import (
	"io"
	"slices"

	"github.com/streambus/streambus/admin/operations"
)

// WriteCredentialList prints one line for each mechanism of each user.
func WriteCredentialList(w io.Writer, l operations.CredentialList) error {
	changes := slices.ContainsFunc(l, func(c operations.Credential) bool { return c.Change != "" })
	columns := []string{"USER", "MECHANISM", "ITERATIONS"}
	if changes {
		columns = append(columns, "CHANGE")
	}
	t := NewTableWriter(w, columns...)
	for _, c := range l {
		cells := []any{c.User, c.Mechanism, c.Iterations}
		if changes {
			cells = append(cells, c.Change)
		}
		t.Row(cells...)
	}
	return t.Flush()
}
