package doctor

import (
	"fmt"
	"strings"
)

// loginFinding reports the outcome of SASL authentication.
func loginFinding(a *Answer) Finding {
	s, c := a.SASL, a.Client
	enabled := strings.Join(s.Mechanisms, ", ")
	who := "the user " + c.User
	if c.User == "" {
		who = "the client"
	}
	switch s.State {
	case LoggedIn:
		return Finding{Severity: OK, What: fmt.Sprintf("%s authenticated with %s", who, c.Mechanism)}
	case NoMechanism:
		return Finding{Severity: Problem, What: fmt.Sprintf("SASL mechanism %s is not enabled; enabled mechanisms: %s", c.Mechanism, enabled),
			Why: "the broker closes the connection", Do: "set sasl.mechanism to an enabled one, or add this one to the broker's sasl.enabled.mechanisms"}
	case LoginUnasked:
		return Finding{Severity: Problem, What: "the client is configured for SASL, but this listener is not",
			Why: "authentication fails with ILLEGAL_SASL_STATE",
			Do:  fmt.Sprintf("set security.protocol=%s (here: no --sasl flags); or use a SASL listener", a.protocol())}
	case LoginRefused:
		f := Finding{Severity: Problem, What: fmt.Sprintf("authentication failed for %s with %s: %s", who, c.Mechanism, s.Err)}
		f.Why, f.Do = authFailureAdvice(c.Mechanism)
		if s.Err == errUnverified.Error() {
			f.Why = "the broker's LDAP directory or token issuer may be unavailable, and clients then retry; some other brokers reject a credential in this way"
			f.Do = "run `streambus cluster health` as a local user, or check the broker's log"
		}
		return f
	}
	f := Finding{
		Severity: Problem, What: "the listener requires SASL authentication; mechanisms: " + enabled,
		Why: "a client without credentials is disconnected at its first request, so the remaining checks were skipped",
		Do: fmt.Sprintf("set security.protocol=%s, sasl.mechanism to one of these and sasl.jaas.config (here: --sasl-mechanism, --sasl-user and --sasl-password-file); "+
			"or use a listener without SASL", a.protocol()),
	}
	if c.Mechanism != "" {
		f.What += "; authentication was not attempted because TLS fails first"
		f.Do = "solve the problem with TLS first"
	}
	return f
}

// authFailureAdvice returns the usual causes of an authentication failure with a mechanism, and the remedy. Brokers do not disclose the
// actual cause.
func authFailureAdvice(mechanism string) (why, do string) {
	switch mechanism {
	case "PLAIN":
		return "the password is wrong, or there is no such user", "check both; the users of PLAIN are in the broker's sasl.jaas.config (user_NAME=\"PASSWORD\") or JAAS file"
	case "GSSAPI":
		return "the ticket has expired or is not for the broker's principal and key, the clocks differ, or no rule maps the client's principal",
			"run kinit again; the broker's log has the reason"
	case "AWS_MSK_IAM":
		return "the AWS identity may not connect, its credentials have expired, the region is wrong, or the clocks differ",
			"check the identity with aws sts get-caller-identity, and that its policy allows kafka-cluster:Connect"
	case "OAUTHBEARER":
		return "the token has expired, or has the wrong issuer, audience or signing key",
			"get a new token, and compare its claims with the broker's sasl.oauthbearer.* properties"
	}
	return "the password is wrong, there is no such user, or the user has no credential for this mechanism",
		"check the credentials; streambus user list shows each user's mechanisms"
}
