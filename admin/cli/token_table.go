package cli

import (
	"io"
	"slices"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/operations"
)

// WriteDelegationTokens prints one line for each token.
func WriteDelegationTokens(w io.Writer, l operations.DelegationTokens) error {
	secret := slices.ContainsFunc(l, func(t operations.DelegationToken) bool { return t.HMAC != "" })
	columns := []string{"TOKEN", "OWNER", "REQUESTER", "RENEWERS", "ISSUED", "EXPIRES", "LATEST"}
	if secret {
		columns = append(columns, "HMAC")
	}
	t := NewTableWriter(w, columns...)
	for _, d := range l {
		cells := []any{d.ID, d.Owner, d.Requester, orDash(strings.Join(d.Renewers, ","))}
		for _, at := range []time.Time{d.Issued, d.Expires, d.Latest} {
			cells = append(cells, at.Format(time.RFC3339))
		}
		if secret {
			cells = append(cells, d.HMAC)
		}
		t.Row(cells...)
	}
	return t.Flush()
}
