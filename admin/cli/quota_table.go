package cli

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	"github.com/streambus/streambus/admin/operations"
)

// WriteQuotaList prints one line for each quota.
func WriteQuotaList(w io.Writer, l operations.QuotaList) error {
	t := NewTableWriter(w, "USER", "CLIENT-ID", "IP", "QUOTA", "VALUE")
	for _, q := range l {
		for _, name := range slices.Sorted(maps.Keys(q.Quotas)) {
			t.Row(q.Entity.Cell("user"), q.Entity.Cell("client-id"), q.Entity.Cell("ip"), name, formatQuota(q.Quotas[name]))
		}
	}
	return t.Flush()
}

func formatQuota(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

// WriteAlteredQuotas prints one line for each quota.
func WriteAlteredQuotas(w io.Writer, a *operations.AlteredQuotas) error {
	if a.DryRun {
		fmt.Fprintln(w, "would change:")
	}
	shown := func(v *float64) string {
		if v == nil {
			return "-"
		}
		return formatQuota(*v)
	}
	t := NewTableWriter(w, "USER", "CLIENT-ID", "IP", "QUOTA", "VALUE", "BEFORE")
	for _, c := range a.Changes {
		t.Row(a.Entity.Cell("user"), a.Entity.Cell("client-id"), a.Entity.Cell("ip"), c.Name, shown(c.Value), shown(c.Before))
	}
	return t.Flush()
}
