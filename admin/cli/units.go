package cli

// Tables show units on a terminal, and plain numbers in a pipe.

import (
	"fmt"
	"io"

	"github.com/streambus/streambus/admin/operations"
)

func sizeCell(w io.Writer, bytes *int64) string {
	if bytes == nil || !IsTerminal(w) {
		return orMinus(bytes)
	}
	return operations.FormatBytes(*bytes)
}

func retentionCell(w io.Writer, ms *int64) string {
	if ms == nil || !IsTerminal(w) {
		return orMinus(ms)
	}
	return formatRetention(*ms)
}

// formatRetention uses the largest unit that needs no rounding.
func formatRetention(ms int64) string {
	if ms < 0 {
		return "unlimited"
	}
	for _, unit := range []struct {
		name string
		ms   int64
	}{{"d", 86_400_000}, {"h", 3_600_000}, {"m", 60_000}, {"s", 1000}} {
		if ms > 0 && ms%unit.ms == 0 {
			return fmt.Sprintf("%d%s", ms/unit.ms, unit.name)
		}
	}
	return fmt.Sprintf("%dms", ms)
}
