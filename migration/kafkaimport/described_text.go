package kafkaimport

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

const useUTF8 = "run the tool again with LC_ALL=C.UTF-8"

// forEachLine passes each non-blank line of a tool's output to parse, without surrounding white space. The error is ErrDamaged, and does
// not quote the line, which may hold keys.
func forEachLine(text string, parse func(line string) error) error {
	for i, line := range strings.Split(text, "\n") {
		line = strings.Trim(line, " \t\r")
		var err error
		switch {
		case strings.ContainsAny(line, string(utf8.RuneError)+"\x00"): // a guess of the code page could rename a denied principal
			err = errors.New("the encoding is unknown: " + useUTF8)
		case line == "" || isToolNotice(line):
		default:
			err = parse(line)
		}
		if err != nil {
			return damaged("line %d: %v", i+1, err)
		}
	}
	return nil
}

// isToolNotice recognizes the deprecation warnings that Kafka's tools print to standard output.
func isToolNotice(line string) bool {
	return strings.HasPrefix(line, "Warning: --zookeeper is deprecated") ||
		strings.HasPrefix(line, "Warning: support for ACL configuration directly through the authorizer is deprecated") ||
		line == "Use --bootstrap-server instead to specify a broker to connect to."
}

// checkPrintedNames rejects names that Java may have altered: it prints a question mark for each character that its locale lacks.
func checkPrintedNames(names ...string) error {
	for _, name := range names {
		if strings.Contains(name, "?") {
			return fmt.Errorf("%q may have lost characters: %s. If the name is correct, remove the entry from the file and recreate it in StreamBus", name, useUTF8)
		}
	}
	return nil
}
