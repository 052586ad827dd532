package cli

import (
	"cmp"
	"fmt"
	"io"
	"strconv"

	"github.com/streambus/streambus/admin/operations"
)

// WriteFeatures prints one line for each feature.
func WriteFeatures(w io.Writer, f *operations.Features) error {
	t := NewTableWriter(w, "FEATURE", "LEVEL", "SUPPORTED")
	for _, x := range f.Features {
		supported := fmt.Sprintf("%d-%d", x.Min, x.Max)
		if x.Name == operations.MetadataVersion {
			supported += fmt.Sprintf(" (%s to %s)", releaseOf(x.Min), releaseOf(x.Max))
		}
		t.Row(x.Name, levelCell(x.Name, x.Level), supported)
	}
	return t.Flush()
}

func releaseOf(level int16) string {
	return cmp.Or(operations.MetadataReleases()[level], "?")
}

func levelCell(feature string, level int16) string {
	if feature == operations.MetadataVersion {
		return fmt.Sprintf("%d (%s)", level, releaseOf(level))
	}
	return strconv.Itoa(int(level))
}

// WriteFeatureChanges prints one line for each feature.
func WriteFeatureChanges(w io.Writer, l operations.FeatureChanges) error {
	t := NewTableWriter(w, "FEATURE", "BEFORE", "LEVEL", "RESULT")
	for _, c := range l {
		t.Row(c.Name, levelCell(c.Name, c.Before), levelCell(c.Name, c.Level), c.Result)
	}
	return t.Flush()
}
