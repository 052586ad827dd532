package doctor

import (
	"fmt"
	"time"
)

// serverFindings evaluates the server that accepted the connection. For a broker this includes its versions, but not its cluster.
func serverFindings(e *Endpoint, now time.Time) []Finding {
	a := e.Answer
	var list []Finding
	if a.TLS != nil {
		list = append(list, tlsFindings(a, now)...)
		if a.Kind != Broker && a.TLS.Err != "" {
			return list
		}
	}
	if a.Kind != Broker {
		return append(list, notKafkaFinding(e))
	}
	if a.TLS == nil && a.Client.TLS {
		list = append(list, plainTextFinding(a))
	}
	list = append(list, versionFindings(a)...)
	if a.SASL != nil {
		list = append(list, loginFinding(a))
		if a.SASL.State != LoggedIn && a.SASL.State != LoginUnasked {
			return list
		}
	}
	if a.View == nil && a.Failure != "" {
		list = append(list, Finding{
			Severity: Problem, What: "ApiVersions succeeds, but Metadata fails: " + a.Failure,
			Why: "clients cannot find partition leaders without metadata",
			Do:  "check the broker's log for authentication failures and connection limits (max.connections), and check for a proxy that filters requests",
		})
	}
	return list
}

func notKafkaFinding(e *Endpoint) Finding {
	f := Finding{Severity: Problem, Why: "a Kafka client needs a Kafka broker's client listener"}
	switch e.Answer.Kind {
	case HTTP:
		f.What = fmt.Sprintf("port %d is an HTTP server, not a Kafka broker", e.Port)
		f.Do = "use the broker's client port (9092 by default), not that of a console, REST proxy, schema registry or health check"
	case Closes:
		f.What = "the connection is accepted, then closed without a response"
		f.Do = "a port published by a container or a load balancer accepts connections even without a backend: check that the broker " +
			"runs and listens on 0.0.0.0 inside its container; otherwise the port belongs to another service or an internal listener, or the broker rejects this address (max.connections.per.ip): see its log"
	case Silent:
		f.What = "the connection is accepted, but requests time out"
		f.Do = "the port belongs to another service, or the broker is starting or hung: check its log"
	default:
		f.What = fmt.Sprintf("the server is not Kafka: it sent %q", e.Answer.First)
		f.Do = "use the port of the broker's client listener, 9092 by default"
	}
	return f
}
