package compat

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"
)

// providerOutage is a node whose clients depend on a directory or a token issuer.
type providerOutage struct {
	node        *broker           // ANONYMOUS is a super user at its address
	listener    string            // the address for the applications
	login       map[string]string // librdkafka's properties; the user may use all topics and groups
	provider    string            // a part of the provider's URL, which health must name
	stop, start func()            // start returns once the provider serves
}

const (
	providerOutageTime = time.Minute
	// deliveryMargin is somewhat less than Java's delivery.timeout.ms, the shortest of the three clients.
	deliveryMargin = 100 * time.Second
)

// rejectedLogin matches what the clients report for SASL_AUTHENTICATION_FAILED.
var rejectedLogin = regexp.MustCompile(`(?i)authentication.failed|invalid_token`)

// application produces to a topic of its own, and consumes it in a group, with the library's default retries.
type application struct {
	*load
	consumed map[string]bool // the records' numbers
}

func startApplication(t *testing.T, o providerOutage, client string) *application {
	createTopic(t, o.node, client, 1)
	d := startDriver(t, o.node, clientNamed(t, client))
	d.must("log_in", fields{"bootstrap": o.listener, "properties": o.login}, nil)
	d.must("join", fields{"group": client, "topics": []string{client}, "session_timeout_ms": 30_000}, nil)
	return &application{load: loadOf(t, d, client, client, 1, 10, 0), consumed: map[string]bool{}}
}

// poll collects the consumer's records. Java throws its errors from poll, so each would end a real application. The other clients also
// report the errors that they retry.
func (a *application) poll() {
	var state struct {
		Records []sentRecord
		Error   string
	}
	a.driver.must("member", nil, &state)
	if state.Error != "" && a.driver.client.Language == "Java" || rejectedLogin.MatchString(state.Error) {
		a.t.Fatalf("the consumer of %s failed: %s", a.name, state.Error)
	}
	for _, r := range state.Records {
		a.consumed[strings.Fields(string(r.Value))[1]] = true
	}
}

// awaitProgress waits until a record that is acknowledged after the call has been consumed.
func (a *application) awaitProgress() {
	before := a.acked()
	eventually(a.t, a.name+" produces and consumes", func() bool {
		a.poll()
		return a.acked() > before && a.consumed[fmt.Sprint(a.acks[before].n)]
	})
}

// finish checks that every record was acknowledged and consumed. Records may expire only if the outage was too long for the producer.
// Java also forgets its metadata when no broker accepts it, so that send blocks, and gives up on its record after max.block.ms, one minute.
func (a *application) finish(outage time.Duration) {
	a.stop()
	for _, failure := range a.failed {
		blocked := strings.Contains(failure, "not present in metadata after 60000 ms")
		if outage < deliveryMargin && !blocked || rejectedLogin.MatchString(failure) {
			a.t.Fatalf("%s failed %d records in an outage of %v: %s", a.name, len(a.failed), outage, failure)
		}
	}
	eventually(a.t, a.name+" has consumed all of its records", func() bool {
		a.poll()
		return len(a.consumed) >= len(a.acks)
	})
	a.t.Logf("%s: %d records acknowledged and consumed, %d expired", a.name, len(a.acks), len(a.failed))
}

// rideOutOutage stops the provider for a minute under running Java, librdkafka and franz-go applications. They must continue or resume
// by themselves, and health must name the outage while it lasts.
func rideOutOutage(t *testing.T, o providerOutage) {
	var applications []*application
	for _, client := range loadClientNames {
		applications = append(applications, startApplication(t, o, client))
	}
	for _, a := range applications {
		a.awaitProgress()
	}
	var report string
	named := func() bool {
		report, _ = commandAt(o.node, "cluster health -o json") // a finding makes the command fail
		return strings.Contains(report, "identity_provider_") && strings.Contains(report, o.provider)
	}
	if named() {
		t.Fatalf("health reports an outage too early: %s", report)
	}

	stopped := time.Now()
	o.stop()
	eventually(t, "health names the outage", named)
	t.Logf("health after %v: %s", time.Since(stopped).Round(time.Second), regexp.MustCompile(`"detail": .*`).FindString(report))
	for time.Since(stopped) < providerOutageTime {
		time.Sleep(time.Second)
		for _, a := range applications {
			a.poll()
		}
	}
	o.start()
	for _, a := range applications {
		a.awaitProgress()
	}
	outage := time.Since(stopped)
	for _, a := range applications {
		a.finish(outage)
	}
	eventually(t, "health reports the recovery", func() bool { return !named() && strings.Contains(report, `"findings"`) })
}
