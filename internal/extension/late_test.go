package extension

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

var update = flag.Bool("update", false, "rewrite the tables of README.md")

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
	checkRules(t, LinkRules, declared(t, "link/requests.go", `(?m)^\t(?:op\w+ += |\t)"([a-z-]+)"`))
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

func ruleTable[Name any](title string, rules []Rule[Name], name func(Name) string) string {
	text := fmt.Sprintf("\n### %s\n| Request | A late or repeated copy |\n|---|---|\n", title)
	for _, rule := range rules {
		var names []string
		for _, request := range rule.Requests {
			names = append(names, name(request))
		}
		text += fmt.Sprintf("| %s | %s |\n", strings.Join(names, ", "), rule.Late)
	}
	return text
}

func TestManualListsTheRules(t *testing.T) {
	const page, marker = "README.md", "<!-- go test ./internal/extension -update generates the rest of this page. -->\n"
	var calls, services []Rule[string]
	for _, c := range Calls {
		calls = append(calls, Rule[string]{[]string{c.Name}, c.Late})
	}
	for _, s := range Services {
		services = append(services, Rule[string]{[]string{s.Name}, s.Late})
	}
	plain := func(name string) string { return name }
	want := ruleTable("Kafka requests", KafkaRules, kmsg.Key.Name) + ruleTable("Commands", CommandRules, plain) +
		ruleTable("Quorum requests", QuorumRules, plain) + ruleTable("Private calls", calls, plain) +
		ruleTable("Link operations", LinkRules, plain) + ruleTable("Services", services, plain)
	text, err := os.ReadFile(page)
	head, got, found := strings.Cut(string(text), marker)
	switch {
	case err != nil || !found:
		t.Fatalf("%s lacks its marker: %v", page, err)
	case *update:
		if err := os.WriteFile(page, []byte(head+marker+want), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want:
		t.Errorf("%s is outdated: run go test ./internal/extension -update", page)
	}
}
