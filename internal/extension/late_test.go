package extension

import (
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const root = "../../"

// declared returns the first group of each match in a source file. This package may not import the packages that declare requests.
func declared(t *testing.T, file, pattern string) (names []string) {
	t.Helper()
	source, err := os.ReadFile(root + file)
	if err != nil {
		t.Fatal(err)
	}
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(source), -1) {
		names = append(names, match[1])
	}
	return names
}

func checkRules[Name comparable](t *testing.T, rules []Rule[Name], requests []Name) {
	t.Helper()
	count := map[Name]int{}
	for _, rule := range rules {
		for _, name := range rule.Requests {
			count[name]++
			if rule.Late == "" || !slices.Contains(requests, name) {
				t.Errorf("%v has an empty rule, or does not exist", name)
			}
		}
	}
	for _, name := range requests {
		if count[name] != 1 {
			t.Errorf("%v has %d rules in late.go: say once what a late or repeated copy does", name, count[name])
		}
	}
}

func TestEveryRequestHasARuleForLateCopies(t *testing.T) {
	var keys []kmsg.Key
	for _, text := range declared(t, "broker/apis.go", `\{key: (\d+),`) {
		key, _ := strconv.Atoi(text)
		keys = append(keys, kmsg.Key(key))
	}
	checkRules(t, KafkaRules, keys)
	checkRules(t, CommandRules, declared(t, "controller/wire.go", `case (\w+):\n\t\treturn \d+\n`))
	checkRules(t, QuorumRules, declared(t, "controller/quorum/frame.go", `(?m)^\t((?:req|notify)\w+) +byte =`))
	checkRules(t, LinkRules, declared(t, "migration/link/requests.go", `(?m)^\t(?:op\w+ += |\t)"([a-z-]+)"`))
	for _, c := range Calls {
		if c.Late == "" {
			t.Errorf("the call %s has no rule", c.Name)
		}
	}
	for _, s := range Services {
		if s.Late == "" {
			t.Errorf("the service %s has no rule", s.Name)
		}
	}
}
