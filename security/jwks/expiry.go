package jwks

import (
	"fmt"
	"time"
)

// renewalTime is how long after an outage a client may still send its expired token. Java's client retries every 10 to 20 seconds.
const renewalTime = time.Minute

type expiredError struct{ at time.Time }

func (e expiredError) Error() string { return fmt.Sprintf("the token expired at %v", e.at) }

// preventedRenewal reports whether a token may have expired because the issuer was unavailable. Java's client then goes on sending it,
// and a rejection would end the application, although it would have a new token soon after the outage.
func (i *Issuer) preventedRenewal(expired time.Time) bool {
	if i.url.Scheme == "file" {
		return false
	}
	set := i.keys.Load()
	if now := i.o.Env.Clock.Now(); !set.inOutage(now) && now.Sub(set.fetched) >= requestPause && expired.After(set.fetched) {
		timeout := i.o.Env.Clock.NewTimer(fetchTime) // an outage may have begun since the last fetch
		defer timeout.Stop()
		_, next := i.request()
		select {
		case <-next.done:
		case <-timeout.C():
			return true
		}
		set = i.keys.Load()
	}
	return set.inOutage(i.o.Env.Clock.Now()) && expired.After(set.outageAfter)
}

// inOutage includes the time that clients need to notice the end.
func (s *keySet) inOutage(now time.Time) bool {
	return s.err != nil || now.Sub(s.failedAt) < renewalTime
}
