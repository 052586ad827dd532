package link

import (
	"context"
	"strconv"
	"time"

	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security"
)

// quotasTimeout limits how long `link describe` waits for the source's quotas.
const quotasTimeout = 2 * time.Second

// noteQuotas names the source's quotas that apply to the link's user. It notes nothing if they cannot be read, as with --skip quotas
// at a hosted service. `link describe` then still shows that fetches are throttled.
func (s *source) noteQuotas(ctx context.Context, f *findings) {
	ctx, cancel := context.WithTimeout(ctx, quotasTimeout)
	defer cancel()
	all, err := s.readQuotas(ctx)
	if err != nil {
		return
	}
	user := s.user
	if user == "NAME" { // the link has no SASL user
		user = security.Anonymous.Name
	}
	kinds := []security.QuotaKind{security.ConsumerByteRate, security.RequestPercentage}
	if s.Forwarding {
		kinds = append(kinds, security.ProducerByteRate)
	}
	for _, kind := range kinds {
		q, ok := quotaFor(all, kind, user)
		limited := "the link"
		switch {
		case !ok:
			continue
		case kind != security.ProducerByteRate:
		case q.entity.User.Given && !q.entity.ClientID.Given:
			limited = "all forwarded producers together"
		default: // forwarded requests keep their client ids, and so their own quotas
			continue
		}
		f.note("the source's quota %s=%s for %s throttles %s: if that is too low, run `kafka-configs --alter --entity-type users --entity-name %s "+
			"--add-config %[1]s=LIMIT` there", kind, strconv.FormatFloat(all[q], 'f', -1, 64), describeEntity(q.entity), limited, user)
	}
}

// quotaFor returns the quota that applies to the link's own requests, by Kafka's order of precedence.
func quotaFor(all map[quota]float64, kind security.QuotaKind, user string) (quota, bool) {
	for _, u := range []security.QuotaName{security.Named(user), security.AllOthers, {}} {
		for _, c := range []security.QuotaName{security.Named(kafkaproto.LinkClient), security.AllOthers, {}} {
			q := quota{security.QuotaEntity{User: u, ClientID: c}, kind}
			if _, ok := all[q]; ok {
				return q, true
			}
		}
	}
	return quota{}, false
}

func describeEntity(e security.QuotaEntity) string {
	part := func(kind string, n security.QuotaName) string {
		if n.Name == "" {
			return "the default " + kind
		}
		return kind + " " + n.Name
	}
	switch {
	case !e.ClientID.Given:
		return part("user", e.User)
	case !e.User.Given:
		return part("client id", e.ClientID)
	}
	return part("user", e.User) + " with " + part("client id", e.ClientID)
}
