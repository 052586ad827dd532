package compat

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// faultyGroups has patterns for the warning that `group list` must show for each faulty consumer: the state, the cause and the record.
var faultyGroups = map[string]struct{ state, cause, record string }{
	javaPoisoned:    {"stuck", "", `payments:0 at offset 5, client "java-poisoned" on 127\.0\.0\.1`},
	javaBlocked:     {"rebalancing", `"java-blocked" on 127\.0\.0\.1 left, with the reason "consumer poll timeout`, `reports:0 at offset 5,`},
	javaHung:        {"no members", `"java-hung" on 127\.0\.0\.1 stopped sending heartbeats`, `invoices:0 at offset 5,`},
	streamsCrashing: {"rebalancing", `"streams-crashing-\S+" on 127\.0\.0\.1 (was replaced|stopped sending)`, `scores:0 at offset 5,`},
	rdkafkaBlocked:  {"rebalancing", `"rdkafka-blocked" on 127\.0\.0\.1 left`, `videos:0 at offset 5,`},
	kgoSlow:         {"falling behind", `arrive and [\d.]+ are consumed per second`, `emails:0 at offset \d+, client "kgo-slow"`},
	kgoCrashing:     {"rebalancing", `"kgo-crashing" on 127\.0\.0\.1 left`, `tickets:0 at offset 5,`},
	kgoShared:       {"stuck", `no member is assigned to 1 partition; .*"kgo-shared" on 127\.0\.0\.1 left`, deadTopic + `:0 at offset \d+, no member`},
	kgoLimited:      {"[a-z ]+", `THROTTLED: exceeds its consumer_byte_rate`, `audits:0 at offset \d+, client "kgo-limited"`},
}

// unusualGroups has a pattern for the diagnosis of the healthy consumers that are not simply current. None may ever have a warning.
var unusualGroups = map[string]string{
	javaDriver: "unknown: .*nothing is committed", streamsDeployed: "current", kgoRetrying: "stuck", kgoUncommitted: "not committing",
	kgoUnjoined: "current", kgoScheduled: "current|no members",
}

// faultyClients has a pattern for the error that `client list` must show for each faulty producer.
var faultyClients = map[string]string{
	rdkafkaOversized: `MESSAGE_TOO_LARGE .* topic images .*max\.message\.bytes`,
	javaDenied:       `TOPIC_AUTHORIZATION_FAILED .* topic salaries .*permission`,
	kgoThrottled:     `THROTTLED .*producer_byte_rate`,
}

// commandPause paces the commands, each of which is a process.
const commandPause = 2 * time.Second

// TestFaultyApplicationsAreNamed checks that one command names the client and the cause of each fault, and that nothing warns about the
// healthy applications. It mostly waits for the objective, once at the start and once after a coordinator has failed.
func TestFaultyApplicationsAreNamed(t *testing.T) {
	notKafka(t)
	parallel(t)
	s := startFaultySite(t)

	groups := s.await("group list", s.checkCauses())
	s.await("client list", checkClientList)
	s.await("client list --by-host", func(out string) error { return checkFirstRow(out, floodHost) })
	s.awaitHealth()

	failed := groupRows(groups)[javaPoisoned].coordinator
	t.Logf("killing node %d, the coordinator of %s", failed, javaPoisoned)
	s.node(failed).kill9()
	s.awaitLeadersOtherThan(failed, "__consumer_offsets")
	s.await("group list", func(out string) error {
		s.rejectFalseAlarms(out)
		rows := groupRows(out)
		for _, name := range poisonedApplications {
			if strings.HasPrefix(rows[name].diagnosis, "current") {
				t.Fatalf("%s is called current:\n%s", name, out)
			}
		}
		return checkWarning(javaPoisoned, rows[javaPoisoned].diagnosis)
	})
	s.checkLogs()
}

// await is poll, and logs the output.
func (s *faultySite) await(command string, check func(out string) error) string {
	s.t.Helper()
	out := s.poll(command, check)
	s.t.Logf("$ streambus %s\n%s", command, out)
	return out
}

// poll repeats a command until it succeeds and its output passes a check. It returns that output.
func (s *faultySite) poll(command string, check func(out string) error) string {
	s.t.Helper()
	for deadline := time.Now().Add(2 * waitTimeout); ; time.Sleep(commandPause) { // a slow consumer takes longer than the objective to miss it
		if !s.java.process.Running() {
			s.t.Fatalf("%s have exited", s.java.name)
		}
		out, err := commandAt(s, command)
		err = errors.Join(err, check(out))
		if err == nil {
			return out
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("%v\n$ streambus %s\n%s", err, command, out)
		}
	}
}

type groupRow struct {
	coordinator    int32
	lag, diagnosis string
}

// groupRows parses the table of `group list`.
func groupRows(out string) map[string]groupRow {
	rows := map[string]groupRow{}
	for line := range strings.Lines(out) {
		cells := strings.Fields(line)
		if len(cells) < 7 || applicationTopics[cells[0]] == "" {
			continue
		}
		coordinator, _ := strconv.Atoi(cells[4])
		rows[cells[0]] = groupRow{int32(coordinator), cells[5], strings.Join(cells[6:], " ")}
	}
	return rows
}

// rejectFalseAlarms fails the test at once if `group list` warns about a healthy application.
func (s *faultySite) rejectFalseAlarms(out string) {
	s.t.Helper()
	rows := groupRows(out)
	for name, row := range rows {
		if _, faulty := faultyGroups[name]; !faulty && strings.Contains(row.diagnosis, "WARNING") {
			s.t.Fatalf("a warning about %s:\n%s", name, out)
		}
	}
}

// checkCauses returns a check that passes once `group list` has shown each group's diagnosis. They need not coincide, because a busy
// machine can delay any application.
func (s *faultySite) checkCauses() func(out string) error {
	seen := map[string]bool{}
	return func(out string) error {
		s.rejectFalseAlarms(out)
		rows := groupRows(out)
		var errs []error
		expect := func(name string, err error) {
			if seen[name] = seen[name] || err == nil; !seen[name] {
				errs = append(errs, err)
			}
		}
		for name := range faultyGroups {
			expect(name, checkWarning(name, rows[name].diagnosis))
		}
		for name, pattern := range unusualGroups {
			expect(name, checkDiagnosis(name, rows[name].diagnosis, pattern))
		}
		for _, name := range healthyApplications {
			expect(name, checkDiagnosis(name, rows[name].lag+" "+rows[name].diagnosis, `\d+\+? current$`))
		}
		return errors.Join(errs...)
	}
}

func checkWarning(name, got string) error {
	want := faultyGroups[name]
	return checkDiagnosis(name, got, fmt.Sprintf("WARNING %s: .*longer than the objective.*%s.*; %s", want.state, want.cause, want.record))
}

func checkDiagnosis(name, got, pattern string) error {
	if !regexp.MustCompile("^(" + pattern + ")").MatchString(got) {
		return fmt.Errorf("%s: want a match of %s", name, pattern)
	}
	return nil
}

// checkClientList checks the two tables of `client list`: the clients, and their errors.
func checkClientList(out string) error {
	clients, failures, _ := strings.Cut(out, "\n\n")
	errs := []error{checkFirstRow(clients, kgoFlooding, floodHost, "User:"+kgoFlooding)}
	expect := func(table, name, pattern string) {
		if !regexp.MustCompile(`(?m)^` + name + ` +127\.0\.0\.1 +` + pattern).MatchString(table) {
			errs = append(errs, fmt.Errorf("%s: want a row that matches %s", name, pattern))
		}
	}
	for name, pattern := range faultyClients {
		expect(failures, name, "User:"+name+" +"+pattern)
	}
	for name, software := range map[string]string{javaHealthy: "apache-kafka-java", rdkafkaHealthy: "confluent-kafka-python", kgoHealthy: "kgo"} {
		// It is not throttled, and both writes and reads its topic.
		expect(clients, name, fmt.Sprintf(`User:%s +%s .* - +\w+ +%[3]s +%[3]s *$`, name, software, applicationTopics[name]))
	}
	if namesHealthyApplication(failures) {
		errs = append(errs, errors.New("a healthy application has an error"))
	}
	return errors.Join(errs...)
}

func checkFirstRow(table string, cells ...string) error {
	_, rows, _ := strings.Cut(table, "\n")
	got := strings.Fields(rows)
	if len(got) < len(cells) || !slices.Equal(got[:len(cells)], cells) {
		return fmt.Errorf("want a first row that begins with %q", cells)
	}
	return nil
}

func namesHealthyApplication(text string) bool {
	return slices.ContainsFunc(healthyApplications, func(name string) bool { return strings.Contains(text, name) })
}

// awaitHealth waits until health lists each group that has a warning. That fails the command only on request.
func (s *faultySite) awaitHealth() {
	s.t.Helper()
	s.poll("cluster health -o json", func(out string) error {
		if namesHealthyApplication(out) {
			s.t.Fatalf("health names a healthy application:\n%s", out)
		}
		for name := range faultyGroups {
			if !strings.Contains(out, strconv.Quote(name)) {
				return fmt.Errorf("health does not list %s", name)
			}
		}
		return nil
	})
	if out, err := commandAt(s, "cluster health --groups"); err == nil || !strings.Contains(out, "WARNING group_lagging") {
		s.t.Errorf("cluster health --groups: %v\n%s", err, out)
	}
}

// checkLogs checks that the rejected clients are in the nodes' logs, and that no warning or rejection names a healthy application.
func (s *faultySite) checkLogs() {
	var logs string
	for _, b := range s.nodes {
		logs += b.logText()
	}
	for _, pattern := range []string{
		`records rejected.*client=` + rdkafkaOversized + ` .*images.*max\.message\.bytes`,
		`request denied.*client=` + javaDenied + ` .*salaries`,
	} {
		line := regexp.MustCompile(`.*` + pattern + `.*`).FindString(logs)
		if line == "" {
			s.t.Errorf("no log line matches %s", pattern)
		}
		s.t.Log(line)
	}
	for _, line := range regexp.MustCompile(`.*(WARN|ERROR|denied|rejected).*`).FindAllString(logs, -1) {
		if namesHealthyApplication(line) {
			s.t.Errorf("a node complains about a healthy application: %s", line)
		}
	}
}
