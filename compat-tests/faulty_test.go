package compat

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// faultyGroups has the diagnosis that `group list` must show for each faulty consumer: how it begins, and a pattern for the cause.
var faultyGroups = map[string]struct{ state, cause string }{
	javaPoisoned:   {"WARNING stuck", fmt.Sprintf(`payments:0 at offset %d\b`, poisonOffset)},
	javaBlocked:    {"WARNING rebalancing", `127\.0\.0\.1 exceeded max\.poll\.interval\.ms \(10s\)`},
	rdkafkaBlocked: {"WARNING rebalancing", `probably exceeded max\.poll\.interval\.ms \(10s\)`},
	kgoSlow:        {"falling behind", `arrive and [\d.]+ are consumed per second`},
}

// faultyClients has a pattern for the error that `client list` must show for each faulty producer.
var faultyClients = map[string]string{
	rdkafkaOversized: `MESSAGE_TOO_LARGE .* topic images .*max\.message\.bytes`,
	javaDenied:       `TOPIC_AUTHORIZATION_FAILED .* topic salaries .*permission`,
	kgoThrottled:     `THROTTLED .*producer_byte_rate`,
}

const (
	// commandPause paces the commands, each of which is a process.
	commandPause = 2 * time.Second
	// handoverTime covers three of the rounds in which a coordinator sends its diagnoses to its successors. It is far shorter than the time
	// that a new coordinator needs to find any of the faults on its own.
	handoverTime = 15 * time.Second
)

// TestFaultyApplicationsAreNamed checks that one command names the client and the cause of each fault, and that nothing warns about the
// healthy applications. It mostly waits for the thresholds of the diagnosis, which are not configurable.
func TestFaultyApplicationsAreNamed(t *testing.T) {
	notKafka(t)
	parallel(t)
	s := startFaultySite(t)

	groups := s.await("group list", s.checkCauses)
	s.await("client list", checkClientList)
	s.await("client list --by-host", func(out string) error { return checkFirstRow(out, floodHost) })
	s.awaitHealth()
	all := slices.Collect(maps.Keys(faultyGroups))
	s.keepsDiagnoses(all...)

	t.Log("moving the coordinator of each group")
	before := groupRows(groups)
	s.moveCoordinators()
	s.keepsDiagnoses(all...)
	groups = s.await("group list", func(out string) error {
		for name, row := range groupRows(out) {
			if row.coordinator == before[name].coordinator {
				return fmt.Errorf("node %d still coordinates %s", row.coordinator, name)
			}
		}
		return s.checkCauses(out)
	})
	s.await("client list", checkClientList)
	s.awaitHealth()

	failed := groupRows(groups)[javaPoisoned].coordinator
	t.Logf("killing node %d, the coordinator of %s", failed, javaPoisoned)
	s.node(failed).kill9()
	s.awaitLeadersOtherThan(failed, "__consumer_offsets")
	s.keepsDiagnoses(javaPoisoned)
	s.await("group list", s.checkCauses)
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
	for deadline := time.Now().Add(2 * waitTimeout); ; time.Sleep(commandPause) { // a fault takes up to two minutes to show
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
	for _, name := range healthyApplications {
		if strings.Contains(rows[name].diagnosis, "WARNING") {
			s.t.Fatalf("a warning about %s:\n%s", name, out)
		}
	}
}

// checkCauses checks that `group list` has the state, the client and the cause of each faulty group, and that the others are current.
func (s *faultySite) checkCauses(out string) error {
	s.t.Helper()
	s.rejectFalseAlarms(out)
	rows := groupRows(out)
	var errs []error
	for name, want := range faultyGroups {
		got := rows[name].diagnosis
		client := fmt.Sprintf("client %q on 127.0.0.1", name)
		if !strings.Contains(got, want.state+":") || !strings.Contains(got, client) || !regexp.MustCompile(want.cause).MatchString(got) {
			errs = append(errs, fmt.Errorf("%s: want %s, %s and a match of %s", name, want.state, client, want.cause))
		}
	}
	for _, name := range healthyApplications {
		if rows[name].diagnosis != "current" || rows[name].lag == "-" {
			errs = append(errs, fmt.Errorf("%s: want current, with commits", name))
		}
	}
	return errors.Join(errs...)
}

// keepsDiagnoses watches `group list` until it has shown each of some faulty groups for handoverTime. A group may be missing or unknown while its
// coordinator loads. Any other state than the expected one means that its history was lost.
func (s *faultySite) keepsDiagnoses(names ...string) {
	s.t.Helper()
	since := map[string]time.Time{}
	s.poll("group list", func(out string) (err error) {
		s.rejectFalseAlarms(out)
		rows := groupRows(out)
		for _, name := range names {
			got, want := rows[name].diagnosis, faultyGroups[name]
			switch {
			case got == "" || strings.HasPrefix(got, "unknown"):
				err = fmt.Errorf("%s has no diagnosis", name)
				continue
			case !strings.Contains(got, want.state+":"):
				s.t.Fatalf("%s is no longer %q:\n%s", name, want.state, out)
			case since[name].IsZero():
				since[name] = time.Now()
			}
			if time.Since(since[name]) < handoverTime {
				err = fmt.Errorf("%s has only just been diagnosed", name)
			}
		}
		return err
	})
}

// moveCoordinators makes the second replica of each partition of __consumer_offsets its leader.
func (s *faultySite) moveCoordinators() {
	const topic = "__consumer_offsets"
	m, err := metadataOf(s.nodes[0].addr, topic)
	noError(s.t, err)
	var req kadm.AlterPartitionAssignmentsReq
	leaders := make([]int32, len(m.Topics[0].Partitions))
	for _, p := range m.Topics[0].Partitions {
		next := slices.Index(p.Replicas, p.Leader) + 1
		replicas := slices.Concat(p.Replicas[next:], p.Replicas[:next])
		req.Assign(topic, p.Partition, replicas)
		leaders[p.Partition] = replicas[0]
	}
	resp, err := s.admin.AlterPartitionAssignments(s.t.Context(), req)
	noError(s.t, err)
	noError(s.t, resp.Error())
	s.elect(topic, leaders...)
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

// awaitHealth waits until health reports each group that has a warning. No finding may name a healthy application.
func (s *faultySite) awaitHealth() {
	s.t.Helper()
	var out string
	eventuallySucceeds(s.t, func() error {
		time.Sleep(commandPause)
		out, _ = commandAt(s, "cluster health") // a finding makes the command fail
		if namesHealthyApplication(out) {
			s.t.Fatalf("health names a healthy application:\n%s", out)
		}
		for name, want := range faultyGroups {
			state, warning := strings.CutPrefix(want.state, "WARNING ")
			if warning && !strings.Contains(out, "group "+name+": "+state) {
				return fmt.Errorf("health does not report %s as %s:\n%s", name, state, out)
			}
		}
		return nil
	})
	s.t.Logf("$ streambus cluster health\n%s", out)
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
