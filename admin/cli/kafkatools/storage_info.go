package kafkatools

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/streambus/streambus/admin/operations"
)

// printStorageInfo prints the meta.properties of log directories. It fails if it finds a problem.
func printStorageInfo(w io.Writer, dirs []string) error {
	var found, problems []string
	var first map[string]string
	for _, dir := range slices.Sorted(slices.Values(dirs)) {
		switch info, err := os.Stat(dir); {
		case errors.Is(err, os.ErrNotExist):
			problems = append(problems, dir+" does not exist")
			continue
		case err == nil && !info.IsDir():
			problems = append(problems, dir+" is not a directory")
			continue
		}
		found = append(found, dir)
		switch meta, err := readMeta(dir); {
		case errors.Is(err, os.ErrNotExist):
			problems = append(problems, dir+" is not formatted.")
		case err != nil:
			problems = append(problems, fmt.Sprintf("Error loading %s/%s: %v", dir, metaFile, err))
		case meta["version"] == "":
			problems = append(problems, fmt.Sprintf("Error loading %s/%s: it has no version", dir, metaFile))
		case first == nil:
			first = meta
		case meta["cluster.id"] != first["cluster.id"]:
			problems = append(problems, "Mismatched cluster IDs between storage directories.")
		case meta["node.id"] != first["node.id"]:
			problems = append(problems, "Mismatched node IDs between storage directories.")
		}
	}
	if first["version"] == "0" {
		problems = append(problems, "The kafka configuration file appears to be for a cluster in KRaft mode, but the directories are formatted for legacy mode.")
	}
	printStorageList(w, "Found log directory:", "Found log directories:", found)
	if first != nil {
		var pairs []string
		for _, key := range []string{"broker.id", "cluster.id", "directory.id", "node.id", "version"} {
			if value, ok := first[key]; ok {
				pairs = append(pairs, key+"="+value)
			}
		}
		fmt.Fprintf(w, "Found metadata: {%s}\n\n", operations.EscapeControl(strings.Join(pairs, ", ")))
	}
	printStorageList(w, "Found problem:", "Found problems:", problems)
	if len(problems) > 0 {
		return exit(1)
	}
	return nil
}

func printStorageList(w io.Writer, singular, plural string, items []string) {
	if len(items) == 0 {
		return
	}
	heading := plural
	if len(items) == 1 {
		heading = singular
	}
	fmt.Fprintln(w, heading)
	for _, item := range items {
		fmt.Fprintln(w, "  "+operations.EscapeControl(item))
	}
	fmt.Fprintln(w)
}
