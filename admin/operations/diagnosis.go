package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/streambus/streambus/internal/text/spelling"
)

// Diagnosis adds what is known about the cause to the errors of one command. kgo retries a failed connection silently, and then returns
// only a timeout, so a Diagnosis watches the connections itself. Set the fields before Watch. A nil Diagnosis watches and adds nothing.
type Diagnosis struct {
	Profile string // that has supplied the settings, if any
	// Properties indicates that the settings are Kafka client properties, so that the advice names those instead of flags.
	Properties bool
	// Permissions are the ACLs that the command needs, such as "WRITE on the topic".
	Permissions string
	// Topics are the words of the command line that may be topic names.
	Topics []string
	// NeedsBrokers causes an early warning if no advertised address works. Some commands need only a bootstrap server.
	NeedsBrokers bool
	// Warn, unless nil, is called once for each problem that keeps the command waiting. Calls are not concurrent.
	Warn func(text string)

	connections connectionLog
	noBrokers   atomic.Bool // the bootstrap server has listed none
	noAddress   atomic.Bool // checkBrokers has warned
	listOnce    sync.Once   // of the fields below
	existing    []string    // topics
	listErr     error
}

// Watch returns a target whose clients report to the Diagnosis.
func (d *Diagnosis) Watch(t Target) Target {
	if d != nil {
		t.diagnosis = d
	}
	return t
}

// Warn reports a problem once to the Diagnosis that watches t, if there is one.
func (t Target) Warn(problem, text string) {
	if t.diagnosis != nil {
		t.diagnosis.warn(problem, text)
	}
}

// Close ends the calls of Warn.
func (d *Diagnosis) Close() {
	if d != nil {
		d.connections.mu.Lock()
		defer d.connections.mu.Unlock()
		d.connections.closed = true
	}
}

// Explain is the package's Explain, followed by the advice.
func (d *Diagnosis) Explain(err error) string {
	advice := d.Advice(err)
	if advice == "" {
		return Explain(err)
	}
	text := strings.TrimSuffix(Explain(err), ".")
	if strings.HasSuffix(text, "?") {
		return text + " " + advice
	}
	return text + "; " + advice
}

// Advice returns the cause of an error, as far as the error omits it, and the next step. It is empty if there is nothing to add.
func (d *Diagnosis) Advice(err error) string {
	if d == nil {
		return ""
	}
	t, used := d.connections.lastTarget()
	_, invalid := errors.AsType[*UsageError](err)
	if !used || invalid || errors.Is(err, context.Canceled) {
		return ""
	}
	var parts []string
	switch code, _ := BrokerError(err); code {
	case kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed, kerr.TransactionalIDAuthorizationFailed:
		parts = d.authorizationAdvice(t)
	case kerr.UnknownTopicOrPartition:
		parts = d.topicAdvice(t, err)
	case kerr.SaslAuthenticationFailed:
		if t.SASL.User != "" && !t.SASL.UsesKerberos() {
			parts = []string{"check the user, the password and the mechanism"}
		}
		parts = append(parts, d.profileInUse(), d.doctorAdvice())
	case kerr.UnsupportedVersion, kerr.MismatchedEndpointType:
		if d.noBrokers.Load() && !t.Controllers {
			parts = []string{strings.Join(t.Bootstrap, ",") + " is a controller or cluster listener: " + clientPortAdvice, d.profileInUse(), d.doctorAdvice()}
		}
	case kerr.LeaderNotAvailable: // Kafka's text speaks of an election, but one that outlasts the retries waits for a broker
		parts = append([]string{"if that lasts, `streambus cluster health` names the brokers that the partition waits for"}, d.connectionAdvice(t, err)...)
	default:
		parts = d.connectionAdvice(t, err)
	}
	return oneLine(strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; "))
}

func (d *Diagnosis) profileInUse() string {
	if d.Profile == "" {
		return ""
	}
	return fmt.Sprintf("profile %q is in use", d.Profile)
}

func (d *Diagnosis) doctorAdvice() string {
	return "run `streambus doctor` with the same " + d.setting("connection flags", "address and --command-config")
}

// setting returns the name of a setting in the form that the user has chosen.
func (d *Diagnosis) setting(flag, property string) string {
	if d.Properties {
		return property
	}
	return flag
}

func (d *Diagnosis) authorizationAdvice(t Target) []string {
	var principal string
	switch {
	case t.SASL.User != "" && !t.SASL.Token:
		principal = fmt.Sprintf("you are authenticated as %q", t.SASL.User)
	case t.SASL == (SASL{}) && t.TLS.Cert == "" && t.TLSForHost == nil:
		principal = "you are not authenticated (User:ANONYMOUS)"
	}
	var needs string
	if d.Permissions != "" {
		needs = "the command needs " + d.Permissions
	}
	return []string{needs, principal, d.profileInUse(), "an administrator can find the rule with `streambus acl explain`"}
}

// suggestionTimeout limits the search for a similar topic name, which delays the error.
const suggestionTimeout = 2 * time.Second

// topicAdvice suggests an existing topic for a name that the error mentions.
func (d *Diagnosis) topicAdvice(t Target, err error) []string {
	words := strings.FieldsFunc(err.Error(), func(r rune) bool { return strings.ContainsRune(" :,\"\n", r) })
	i := slices.IndexFunc(d.Topics, func(name string) bool { return slices.Contains(words, name) })
	if i < 0 {
		return []string{d.profileInUse()}
	}
	missing := d.Topics[i]
	existing := d.existingTopics(t)
	if d.listErr != nil || slices.Contains(existing, missing) {
		return []string{d.profileInUse()}
	}
	cause := fmt.Sprintf("the cluster at %s has no topic %q", strings.Join(t.Bootstrap, ","), missing)
	next := "`streambus topic list` shows its topics"
	if near := spelling.Nearest(missing, slices.Values(existing)); near != "" {
		next = fmt.Sprintf("did you mean %q?", near)
	}
	return []string{cause, d.profileInUse(), next}
}

// existingTopics lists the topics once for a command. The result is nil if that has failed.
func (d *Diagnosis) existingTopics(t Target) []string {
	d.listOnce.Do(func() { d.existing, d.listErr = listTopicNames(t) })
	return d.existing
}

// listTopicNames uses a client of its own, because that of the command may be closed by now.
func listTopicNames(t Target) (names []string, _ error) {
	ctx, cancel := context.WithTimeout(context.Background(), suggestionTimeout)
	defer cancel()
	t.diagnosis = nil
	t.Options = nil
	t.Timeout = suggestionTimeout
	client, err := t.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	topics, err := t.allTopics(ctx, client)
	if err != nil {
		return nil, err
	}
	for topic := range topics {
		names = append(names, value(topic.Topic))
	}
	return names, nil
}
