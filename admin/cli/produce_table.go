package cli

import (
	"fmt"
	"io"

	"github.com/streambus/streambus/admin/operations"
)

// WriteProduceSummary prints one line.
func WriteProduceSummary(w io.Writer, s *operations.ProduceSummary) error {
	to := ""
	if s.Topic != "" {
		to = " to " + s.Topic
	}
	_, err := fmt.Fprintf(w, "%s (%s) in %.2f s%s, %d failed\n", operations.FormatCount(s.Records, "record"), operations.FormatBytes(s.Bytes), s.Seconds, to, s.Failed)
	return err
}
