package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// WriteGivenBack prints a summary and the remaining manual steps.
func WriteGivenBack(w io.Writer, b *operations.GivenBack) error {
	text := fmt.Sprintf("Wrote %s back to Kafka on brokers %s, and StreamBus has stopped. Start Kafka on all nodes, then the clients", operations.FormatBytes(b.Bytes), operations.JoinInts(b.Brokers))
	switch {
	case b.Cancelled:
		text = "the cluster accepts writes"
	case b.DryRun:
		text = fmt.Sprintf("Kafka would receive about %s on brokers %s, and StreamBus would stop", operations.FormatBytes(b.Bytes), operations.JoinInts(b.Brokers))
	}
	lines := []string{text}
	if len(b.NewPartitions) > 0 {
		lines = append(lines, "Kafka does not receive the records of "+operations.SummarizeNames(b.NewPartitions))
	}
	if len(b.Commands) > 0 {
		lines = append(lines, "Run these commands to apply the changes made since the import to Kafka:")
	}
	for _, command := range b.Commands {
		lines = append(lines, operations.EscapeControl(command))
	}
	_, err := fmt.Fprintln(w, strings.Join(lines, "\n"))
	return err
}
