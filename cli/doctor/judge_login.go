package doctor

import (
	"fmt"
	"strings"
)

// loginFinding says how far a login came.
func loginFinding(a *Answer) Finding {
	s, c := a.SASL, a.Client
	enabled := strings.Join(s.Mechanisms, ", ")
	who := "the user " + c.User
	if c.User == "" {
		who = "the client"
	}
	switch s.State {
	case LoggedIn:
		return Finding{Severity: OK, What: fmt.Sprintf("%s has logged in with %s", who, c.Mechanism)}
	case NoMechanism:
		return Finding{Severity: Problem, What: fmt.Sprintf("it does not let anybody log in with %s; enabled are: %s", c.Mechanism, enabled),
			Why: "the broker closes the connection", Do: "set sasl.mechanism to an enabled one, or add this one to the broker's sasl.enabled.mechanisms"}
	case LoginUnasked:
		return Finding{Severity: Problem, What: "the client is set up to log in, but this listener has no login",
			Why: "the broker refuses the attempt (ILLEGAL_SASL_STATE), and the client gives up",
			Do:  fmt.Sprintf("set security.protocol=%s (here: no --sasl flags); or use a listener with a login", a.protocol())}
	case LoginRefused:
		f := Finding{Severity: Problem, What: fmt.Sprintf("it refuses the login of %s with %s: %s", who, c.Mechanism, s.Err)}
		f.Why, f.Do = refusedBecause(c.Mechanism)
		return f
	}
	f := Finding{
		Severity: Problem, What: "it wants a login (SASL) before anything else; mechanisms: " + enabled,
		Why: "a client without credentials is disconnected at its first request, so the rest could not be looked at",
		Do: fmt.Sprintf("set security.protocol=%s, sasl.mechanism to one of these and sasl.jaas.config (here: --sasl-mechanism, --sasl-user and --sasl-password-file); "+
			"or use a listener without a login", a.protocol()),
	}
	if c.Mechanism != "" {
		f.What += "; it was not tried, because the client would not get so far"
		f.Do = "solve the problem with TLS first"
	}
	return f
}

// refusedBecause returns the usual reasons why a mechanism fails, and what to do. Brokers don't tell which it was.
func refusedBecause(mechanism string) (why, do string) {
	switch mechanism {
	case "PLAIN":
		return "the password is wrong, or there is no such user", "check both; the users of PLAIN are in the broker's sasl.jaas.config (user_NAME=\"PASSWORD\") or JAAS file"
	case "GSSAPI":
		return "the ticket has expired or is not for the broker's principal and key, the clocks differ, or no rule maps the client's principal",
			"run kinit again; the broker's log has the reason"
	case "OAUTHBEARER":
		return "the token has expired, or is not of the issuer, for the audience or with a key that the broker expects",
			"get a new token, and compare its claims with the broker's sasl.oauthbearer.* properties"
	}
	return "the password is wrong, there is no such user, or he has no password for this mechanism",
		"check them; streambus user list, as an administrator, shows who has a password for which mechanism"
}
