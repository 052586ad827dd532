package health

import (
	"fmt"
	"strings"
)

// nameFiles names the first few files.
func nameFiles(names []string) string {
	const shown = 3
	if len(names) <= shown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
}
