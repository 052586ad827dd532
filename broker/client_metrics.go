package broker

import (
	"cmp"
	"net"

	"github.com/streambus/streambus/broker/internal/clientmetrics"
	"github.com/streambus/streambus/internal/config"
)

// metricsRequest describes a GetTelemetrySubscriptions or PushTelemetry request to the client metrics manager.
func metricsRequest(r *request, id clientmetrics.InstanceID) clientmetrics.Request {
	return clientmetrics.Request{
		ID:         id,
		Received:   r.received,
		Image:      r.conn.s.quorum.Image(),
		Attribute:  func(name string) (string, bool) { return attributeOf(r, id, name) },
		Registered: func() { r.conn.metricsClient = id },
	}
}

// attributeOf returns a client attribute on which a metrics subscription can match.
func attributeOf(r *request, id clientmetrics.InstanceID, name string) (string, bool) {
	switch name {
	case config.MatchInstanceID:
		return id.String(), true
	case config.MatchClientID:
		return clientIDOf(r), r.header.ClientID != nil
	case config.MatchSoftwareName:
		return softwareOf(r), true
	case config.MatchSoftwareVersion:
		return cmp.Or(r.conn.softwareVersion, unknownSoftware), true
	case config.MatchSourceAddress:
		return r.conn.ip, true
	case config.MatchSourcePort:
		_, port, err := net.SplitHostPort(r.conn.remote)
		return port, err == nil
	}
	return "", false
}

// unknownSoftware is the software name and version of a client that has not reported them.
const unknownSoftware = "unknown"

func softwareOf(r *request) string { return cmp.Or(r.conn.software, unknownSoftware) }

func clientIDOf(r *request) string {
	if r.header.ClientID == nil {
		return ""
	}
	return *r.header.ClientID
}
