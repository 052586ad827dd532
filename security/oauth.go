package security

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// OAuthMechanism is the name of the mechanism of OAuth.
const OAuthMechanism = "OAUTHBEARER"

// OAuth is a login with a bearer token (RFC 7628, KIP-255). A good token is one message. After a bad one the client gets a JSON object
// that says so, and answers with a byte; then the login has failed.
type OAuth struct {
	Tokens TokenChecker
	failed *LoginError // of the last token
}

// TokenChecker finds out whether a token is good. Every error but ErrProviderUnavailable means that it is not. Its text is for the
// log, and may not hold the token. The ForClient of a LoginError reaches the client.
type TokenChecker interface {
	CheckToken(now time.Time, token string) (user string, expires time.Time, err error)
}

// RevocableTokens is a TokenChecker whose tokens can become invalid before they expire.
type RevocableTokens interface {
	// Authenticate is CheckToken with the token's Credential.
	Authenticate(now time.Time, token string) (*Login, error)
}

// InsufficientScope is the error of a good token that does not allow what a client needs here.
type InsufficientScope struct{ Needed string }

func (e *InsufficientScope) Error() string { return "the token lacks the scope " + e.Needed }

// Step is Mechanism.Step.
func (o *OAuth) Step(now time.Time, message []byte) ([]byte, *Login, error) {
	if o.failed != nil && string(message) == "\x01" {
		return nil, nil, o.failed
	}
	as, token, err := parseBearer(string(message))
	if err != nil {
		return nil, nil, err
	}
	login, err := o.authenticate(now, token)
	if errors.Is(err, ErrProviderUnavailable) { // a challenge would declare the token invalid
		return nil, nil, err
	}
	if err != nil {
		o.failed = tokenRejection(err)
		return []byte(o.failed.ForClient), nil, nil
	}
	if user := login.Principal.Name; as != "" && as != user {
		return nil, nil, refusedPublicly("Authentication failed: Client requested an authorization id (%s) that is different from the token's principal name (%s)", as, user)
	}
	return []byte{}, login, nil
}

// tokenRejection returns the error whose ForClient is the challenge of RFC 7628, section 3.2.2.
func tokenRejection(err error) *LoginError {
	rejection := &LoginError{Reason: err.Error(), ForClient: `{"status":"invalid_token"}`}
	if scope, ok := errors.AsType[*InsufficientScope](err); ok {
		rejection.ForClient = fmt.Sprintf(`{"status":"insufficient_scope", "scope":%q}`, scope.Needed)
	} else if public, ok := errors.AsType[*LoginError](err); ok && public.ForClient != "" {
		description, _ := json.Marshal(public.ForClient)
		rejection.ForClient = fmt.Sprintf(`{"status":"invalid_token", "error_description":%s}`, description)
		rejection.User = public.User
	}
	return rejection
}

func (o *OAuth) authenticate(now time.Time, token string) (*Login, error) {
	if revocable, ok := o.Tokens.(RevocableTokens); ok {
		return revocable.Authenticate(now, token)
	}
	user, expires, err := o.Tokens.CheckToken(now, token)
	return &Login{Principal: User(user), Expires: expires}, err
}

var (
	bearerKey   = regexp.MustCompile(`^[A-Za-z]+$`)
	bearerValue = regexp.MustCompile(`^[\x21-\x7E \t\r\n]+$`)
	bearerToken = regexp.MustCompile(`^(?i:bearer) +([-_~+/.a-zA-Z0-9]+=*)$`)
)

// parseBearer reads "n,,\x01auth=Bearer TOKEN\x01NAME=VALUE\x01\x01". What stands beside auth are extensions (KIP-342), which have no
// meaning for Kafka's own classes either.
func parseBearer(message string) (as, token string, err error) {
	as, rest, ok := cutGS2Header(message)
	if !ok || !strings.HasPrefix(rest, "\x01") || !strings.HasSuffix(rest, "\x01\x01") || len(rest) < 3 {
		return "", "", refused("Invalid OAUTHBEARER client first message")
	}
	found := false
	for pair := range strings.SplitSeq(rest[1:len(rest)-2], "\x01") {
		key, value, _ := strings.Cut(pair, "=")
		if !bearerKey.MatchString(key) || !bearerValue.MatchString(value) {
			return "", "", refused("Invalid OAUTHBEARER client first message")
		}
		if key != "auth" {
			continue
		}
		m := bearerToken.FindStringSubmatch(value)
		if m == nil {
			return "", "", refused("Invalid OAUTHBEARER client first message: invalid 'auth' format")
		}
		found, token = true, m[1]
	}
	if !found {
		return "", "", refused("Invalid OAUTHBEARER client first message: 'auth' not specified")
	}
	return as, token, nil
}
