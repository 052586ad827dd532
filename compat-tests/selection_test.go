package compat

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
)

var testTier = flag.String("tier", "", `"smoke" runs only the tests of make test, "rest" only the others`)

// smokeFiles hold the smoke tier. Their tests need nothing but what `setup.sh smoke` installs: no root, no git history.
// Tests in any other file belong to `make test-all`.
var smokeFiles = []string{
	"smoke_test.go",
	"handshake_test.go",
	"metadata_test.go",
	"produce_test.go",
	"fetch_test.go",
	"offsets_test.go",
	"oldclients_test.go",
	"groupwire_test.go",
	"txnwire_test.go",
	"sharewire_test.go",
	"securitywire_test.go",
	"link_relay_test.go",
}

var testDeclaration = regexp.MustCompile(`(?m)^func (Test\w+)\(`)

// selectTier turns -tier into -run or -skip.
func selectTier() error {
	if *testTier == "" {
		return nil
	}
	filter, ok := map[string]string{"smoke": "test.run", "rest": "test.skip"}[*testTier]
	if !ok {
		return fmt.Errorf("-tier=%s: want smoke or rest", *testTier)
	}
	if flag.Lookup(filter).Value.String() != "" {
		return fmt.Errorf("-tier=%s cannot be combined with -%s", *testTier, filter)
	}
	var names []string
	for _, file := range smokeFiles {
		source, err := os.ReadFile(file)
		if err != nil {
			return fmt.Errorf("smoke tier: %w", err)
		}
		tests := testDeclaration.FindAllSubmatch(source, -1)
		if len(tests) == 0 {
			return fmt.Errorf("smoke tier: %s has no test", file)
		}
		for _, test := range tests {
			names = append(names, string(test[1]))
		}
	}
	return flag.Set(filter, "^("+strings.Join(names, "|")+")$")
}
