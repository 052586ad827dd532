package compat

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
)

// What a test run has found out of each client is kept in client_table.json, and the table of docs/clients.md is made of it:
// `go test -run 'TestEveryClient|TestRealInputGoes' -update .`

var update = flag.Bool("update", false, "write client_table.json and the table of docs/clients.md from this run")

const (
	resultsFile = "client_table.json"
	clientsPage = "../docs/clients.md"
	works       = "yes"
	fails       = "FAILS"
	lacking     = "not in client: "
	threeNodes  = "three nodes" // all of it that the client has, on a cluster
)

// clientRun is what one client did in a run.
type clientRun struct {
	mu      sync.Mutex
	Version string            `json:"version"`
	Runtime string            `json:"runtime"`
	Steps   map[string]string `json:"steps"` // works, fails, or lacking with the reason
}

func (r *clientRun) is(d *driver) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Version, r.Runtime = d.version, d.runtime
}

// note keeps an outcome; once a failure, always one.
func (r *clientRun) note(step, outcome string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Steps[step] != fails {
		r.Steps[step] = outcome
	}
}

// sumUp notes as one step what another run has found.
func (r *clientRun) sumUp(step string, all *clientRun) {
	r.mu.Lock()
	r.Version, r.Runtime = all.Version, all.Runtime
	r.mu.Unlock()
	outcome := works
	if len(all.Steps) == 0 || slices.Contains(slices.Collect(maps.Values(all.Steps)), fails) {
		outcome = fails
	}
	r.note(step, outcome)
}

// compare fails the test if the version or the outcome of a step differs from the published one.
func (r *clientRun) compare(t *testing.T, file, name, pinned string, published *clientRun) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Version == "" || againstKafka {
		return // did not run against StreamBus
	}
	if published == nil || !strings.HasPrefix(r.Version, pinned) {
		t.Errorf("%s %s is not in %s; run with -update", name, r.Version, file)
		return
	}
	for step, outcome := range r.Steps {
		// A step that fails has already failed its own test.
		if outcome != fails && outcome != published.Steps[step] {
			t.Errorf("%s, %s: this run has %q, %s has %q; run with -update", name, step, outcome, file, published.Steps[step])
		}
	}
}

// runs are all clients' of this process.
type runs struct {
	mu  sync.Mutex
	all map[string]*clientRun

	file       string // of the published results
	begin, end string // the marks of the table in docs/clients.md
	render     func(*testing.T, map[string]*clientRun) string
	pinned     func(t *testing.T, client string) (version string)
}

var results = &runs{
	all: map[string]*clientRun{}, file: resultsFile, begin: tableBegin, end: tableEnd, render: clientTable,
	pinned: func(t *testing.T, name string) string { return clientNamed(t, name).Version },
}

func (r *runs) of(c client) *clientRun {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.all[c.Name] == nil {
		r.all[c.Name] = &clientRun{Steps: map[string]string{}}
	}
	return r.all[c.Name]
}

// keep compares this run with the file that the manual's table is made of. With -update it writes both instead.
func (r *runs) keep(t *testing.T) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	kept := readRuns(t, r.file)
	if !*update {
		for name, run := range r.all {
			run.compare(t, r.file, name, r.pinned(t, name), kept[name])
		}
		return
	}
	for name, run := range r.all {
		if run.Version == "" {
			continue // did not run
		}
		if old := kept[name]; old != nil && old.Version == run.Version {
			for step, outcome := range old.Steps {
				if _, ok := run.Steps[step]; !ok {
					run.Steps[step] = outcome // of another test
				}
			}
		}
		kept[name] = run
	}
	text, err := json.MarshalIndent(kept, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(r.file, append(text, '\n'), 0o644); err != nil {
		t.Fatal(err)
	}
	replaceOnPage(t, clientsPage, r.begin, r.end, r.render(t, kept))
}

func replaceOnPage(t *testing.T, path, begin, end, table string) {
	t.Helper()
	before, _, after := cutPage(t, path, begin, end)
	if err := os.WriteFile(path, []byte(before+begin+table+end+after), 0o644); err != nil {
		t.Fatal(err)
	}
}

func readRuns(t *testing.T, file string) map[string]*clientRun {
	t.Helper()
	kept := map[string]*clientRun{}
	text, err := os.ReadFile(file)
	if os.IsNotExist(err) {
		return kept
	}
	if err == nil {
		err = json.Unmarshal(text, &kept)
	}
	if err != nil {
		t.Fatal(err)
	}
	return kept
}

// publishedSteps are the steps that docs/clients.md says every client passes, unless its library lacks the feature.
var publishedSteps = []string{
	"create topic", "produce none", "produce gzip", "produce snappy", "produce lz4", "produce zstd", "produce idempotent",
	"consume from start", "consume from offset", "consume from end", "consume from time", "offset for time",
	"group", "members leave and die", "commit and resume", "static members", "cooperative", "the broker assigns", "list and describe groups",
	"read committed", "transactional producer", "describe configs", "alter configs", "delete records", "cross-wise", threeNodes,
}

// featureNames are the manual's terms for the keys of client.Lacks.
var featureNames = map[string]string{
	"alter_config":            "configs",
	"committed":               "offset listing",
	"create_topic":            "topic creation",
	"delete_records":          "DeleteRecords",
	"describe_config":         "configs",
	"describe_group":          "group administration",
	"join:broker":             "KIP-848",
	"join:cooperative-sticky": "cooperative rebalancing",
	"join:range":              "range assignor",
	"join:static":             "static membership",
	"join:sticky":             "sticky assignor",
	"list_groups":             "group administration",
	"member_commit":           "manual commits",
	"open_reader:committed":   "`read_committed`",
	"produce:idempotent":      "idempotence",
	"produce:null-header":     "null header values",
	"produce:null-record":     "records with neither key nor value",
	"produce:timestamp":       "explicit timestamps",
	"produce:zstd":            "zstd",
	"txn_offsets":             "offsets in transactions",
	"txn_open":                "transactions",
}

const (
	tableBegin = "<!-- clients: begin (go test -run 'TestEveryClient|TestRealInputGoes' -update, in compat-tests) -->\n"
	tableEnd   = "<!-- clients: end -->\n"
)

// The table of docs/clients.md is rendered from client_table.json, which runs.keep compares with each run of the clients.
func TestClientTableMatchesItsResultsFile(t *testing.T) {
	if *update {
		t.Skip("the tests that run the clients write it")
	}
	kept := readRuns(t, resultsFile)
	table := clientTable(t, kept)
	_, old, _ := cutPage(t, clientsPage, tableBegin, tableEnd)
	if old != table {
		t.Errorf("the table of docs/clients.md is not the one of %s; -update makes it:\n%s", resultsFile, table)
	}
	for name, run := range kept {
		for _, step := range publishedSteps {
			if run.Steps[step] == "" {
				t.Errorf("%s has not run %q", name, step)
			}
		}
		for step, outcome := range run.Steps {
			if outcome == fails {
				t.Errorf("%s: %s fails", name, step)
			}
		}
	}
}

// cutPage returns a page's parts around and between the marks of a table.
func cutPage(t *testing.T, path, begin, end string) (before, table, after string) {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, ok := strings.Cut(string(page), begin)
	table, after, ok2 := strings.Cut(rest, end)
	if !ok || !ok2 {
		t.Fatalf("%s has no %q ... %q", path, begin, end)
	}
	return before, table, after
}

// clientTable renders the table; every client of the drivers' is in it, with its version.
func clientTable(t *testing.T, kept map[string]*clientRun) string {
	var out strings.Builder
	out.WriteString("| Client | Version | Missing from the library |\n|---|---|---|\n")
	for _, c := range allClients(t) {
		run := kept[c.Name]
		if run == nil || !strings.HasPrefix(run.Version, c.Version) {
			t.Errorf("%s %s has not run", c.Name, c.Version)
			continue
		}
		fmt.Fprintf(&out, "| %s (%s) | %s | %s |\n", c.Library, c.Language, run.Version, strings.Join(missingFeatures(t, c), ", "))
		for step := range run.Steps {
			if !slices.Contains(publishedSteps, step) {
				t.Errorf("%s: add %q to publishedSteps and docs/clients.md", c.Name, step)
			}
		}
	}
	return out.String()
}

// missingFeatures names what a client's library lacks, except authentication methods, which have their own table.
func missingFeatures(t *testing.T, c client) (names []string) {
	for _, key := range slices.Sorted(maps.Keys(c.Lacks)) {
		if strings.HasPrefix(key, lacksLogin) {
			continue
		}
		name, ok := featureNames[key]
		if !ok {
			t.Errorf("%s: add %q to featureNames", c.Name, key)
		}
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
