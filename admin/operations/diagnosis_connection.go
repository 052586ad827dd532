package operations

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// bootstrapError reports that no bootstrap server has responded to a first request.
type bootstrapError struct {
	addresses string
	err       error
}

func (e *bootstrapError) Error() string {
	cause := e.err.Error()
	switch { // kgo describes these as invalid response sizes
	case strings.Contains(cause, "the beginning of an HTTP response"):
		cause = httpResponseText
	case strings.Contains(cause, "appear to be a tls alert"):
		cause = tlsResponseText
	}
	return fmt.Sprintf("cannot connect to a broker at %s: %s", e.addresses, cause)
}

func (e *bootstrapError) Unwrap() error { return e.err }

const (
	httpResponseText = "the server responded with HTTP"
	tlsResponseText  = "the server responded with TLS"
	clientPortAdvice = "use the port of the broker's client listener, 9092 by default"
)

// maxListedEndpoints limits the addresses in one error.
const maxListedEndpoints = 3

// connectionAdvice is empty unless the error is about the connections to the cluster.
func (d *Diagnosis) connectionAdvice(t Target, err error) []string {
	if _, web := errors.AsType[*url.Error](err); web { // of a schema registry, for example
		return nil
	}
	var causes []string
	if failure, ok := errors.AsType[*bootstrapError](err); ok {
		causes = []string{d.bootstrapAdvice(t, failure)}
	} else if causes = endpointProblems(d.connections.snapshot(), err); len(causes) == 0 {
		return nil
	}
	return append(causes, d.profileInUse(), d.doctorAdvice())
}

// endpointProblems describes the failed connections that explain an error. For a timeout without any, it describes the last requests.
func endpointProblems(endpoints []endpoint, err error) (problems []string) {
	timedOut := isTimeout(err)
	misconfigured := false
	for _, e := range endpoints {
		if e.err != nil && (timedOut || strings.Contains(err.Error(), e.cause().Error())) {
			problems = append(problems, e.failureBeside(err))
			misconfigured = misconfigured || (e.broker >= 0 && !e.connected)
		}
	}
	if len(problems) == 0 && timedOut {
		problems = lastRequests(endpoints)
	}
	if extra := len(problems) - maxListedEndpoints; extra > 0 {
		problems = append(problems[:maxListedEndpoints], fmt.Sprintf("and %d more", extra))
	}
	if misconfigured {
		problems = append(problems, "if the broker runs, correct its advertised.listeners")
	}
	return problems
}

func lastRequests(endpoints []endpoint) (list []string) {
	var addresses []string
	for _, e := range endpoints {
		addresses = append(addresses, e.address)
		if e.awaited != "" {
			list = append(list, fmt.Sprintf("%s has not responded to %s", e.name(), e.awaited))
		}
	}
	if len(list) == 0 && len(addresses) > 0 {
		return []string{"connected to " + SummarizeNames(addresses)}
	}
	return list
}

func isTimeout(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, kerr.RequestTimedOut)
}

func (e *endpoint) name() string {
	if e.broker < 0 {
		return "the bootstrap server " + e.address
	}
	return fmt.Sprintf("broker %d at its advertised address %s", e.broker, e.address)
}

// cause is the error of the last attempt, without the address that a dial error repeats.
func (e *endpoint) cause() error {
	if dial, ok := errors.AsType[*net.OpError](e.err); ok && dial.Op == "dial" {
		return dial.Err
	}
	return e.err
}

func (e *endpoint) failure() string {
	return fmt.Sprintf("cannot connect to %s: %s", e.name(), Explain(e.cause()))
}

// failureBeside omits the cause if another error already has it.
func (e *endpoint) failureBeside(other error) string {
	if strings.Contains(other.Error(), e.err.Error()) {
		return "cannot connect to " + e.name()
	}
	return e.failure()
}

// bootstrapAdvice names the setting that probably differs from the listener's.
func (d *Diagnosis) bootstrapAdvice(t Target, err *bootstrapError) string {
	encrypted := t.TLS.InUse() || t.TLSForHost != nil
	text := err.Error()
	record, notTLS := errors.AsType[tls.RecordHeaderError](err)
	_, wrongName := errors.AsType[x509.HostnameError](err)
	_, closedEarly := errors.AsType[*kgo.ErrFirstReadEOF](err)
	closed := closedEarly || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
	enableTLS := d.setting("add --tls, and --tls-ca for a private CA", "set security.protocol to SSL or SASL_SSL")
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "nothing listens there: check the address, and that the broker runs"
	case strings.Contains(text, httpResponseText), notTLS && string(record.RecordHeader[:]) == "HTTP/":
		return "this is an HTTP port, such as the console's: " + clientPortAdvice
	case strings.Contains(text, tlsResponseText):
		return "the listener requires TLS: " + enableTLS
	case wrongName:
		return "connect with a name that the certificate has" + d.setting(", or give one with --tls-server-name", "")
	case strings.Contains(text, "tls: certificate required"):
		return "the listener requires a client certificate: " + d.setting("add --tls-cert and --tls-key", "set ssl.keystore.location")
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		return "select a mechanism that the listener has enabled with " + d.setting("--sasl-mechanism", "sasl.mechanism")
	case errors.Is(err, kerr.IllegalSaslState):
		return "the listener may not use SASL: " + d.setting("remove the SASL settings", "set security.protocol to PLAINTEXT or SSL")
	case t.SASL == (SASL{}) && strings.Contains(text, "is SASL missing?"):
		return "authenticate with " + d.setting("--sasl-mechanism, --sasl-user and --sasl-password-file", "security.protocol, sasl.mechanism and sasl.jaas.config")
	case encrypted && (notTLS || (closed && !d.connections.hasWritten())):
		return "the listener may not use TLS: " + d.setting("remove the TLS settings", "set security.protocol to PLAINTEXT or SASL_PLAINTEXT") + ", or use the port of a TLS listener"
	case closed && d.connections.awaits("ApiVersions"):
		advice := "this may be a controller or cluster port: " + clientPortAdvice
		if !encrypted {
			advice += "; if the listener requires TLS, " + enableTLS
		}
		return advice
	case isTimeout(err) && d.connections.awaits("ApiVersions"):
		return "the server accepts connections, but does not respond to Kafka requests: if it is an HTTP port, such as the console's, " + clientPortAdvice
	}
	return ""
}

// awaits reports whether the last request to some address has a name, and no response.
func (l *connectionLog) awaits(request string) bool {
	return slices.ContainsFunc(l.snapshot(), func(e endpoint) bool { return e.awaited == request })
}

// hasWritten reports whether any connection got as far as a Kafka request.
func (l *connectionLog) hasWritten() bool {
	return slices.ContainsFunc(l.snapshot(), func(e endpoint) bool { return e.connected || e.awaited != "" })
}
