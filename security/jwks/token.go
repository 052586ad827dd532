package jwks

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/streambus/streambus/security"
	"github.com/streambus/streambus/security/jwt"
)

// Claims are what a token must say.
type Claims struct {
	Subject   string   // the claim that names the user
	Audiences []string // of which the token must name one; empty: it may be meant for anybody
	Issuer    string   // empty: it may come from anybody whose keys these are
	Skew      time.Duration

	Groups        string // the claim with the user's groups; empty: the token carries none
	Prefix        string // of the names of the user and its groups
	Scope         string // the claim with the scopes
	RequiredScope []string
	// RequiredClaim has entries CLAIM=VALUE, of which the token must match one, unless there are none. A list matches if it has the value.
	RequiredClaim []string
	// MissingGroupsAreEmpty says that a token without the claim Groups has no groups. Otherwise they are incomplete.
	MissingGroupsAreEmpty bool
}

// algorithms are those with a public key. A token that is signed with a shared secret, or not at all, is refused.
var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

// CheckToken returns the user whom a token names, and when it expires. It may wait for the issuer's keys.
func (i *Issuer) CheckToken(now time.Time, token string) (user string, expires time.Time, err error) {
	login, err := i.Authenticate(now, token)
	if err != nil {
		return "", time.Time{}, err
	}
	return login.Principal.Name, login.Expires, nil
}

// Authenticate implements security.RevocableTokens.
func (i *Issuer) Authenticate(now time.Time, token string) (*security.Login, error) {
	login, _, err := i.Verify(now, token, &i.o.Claims)
	return login, err
}

// Verify is Authenticate with other requirements than those of Options. It also returns all claims of the token. The error is
// security.ErrProviderUnavailable if the issuer's current keys are unknown, or its outage has kept the client from renewing the token.
func (i *Issuer) Verify(now time.Time, token string, required *Claims) (*security.Login, map[string]any, error) {
	signed, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return nil, nil, errors.New("not a JWT with a supported signature")
	}
	payload, key, err := i.verifySignature(token, signed)
	if err != nil {
		return nil, nil, err
	}
	login, claims, err := required.check(now, payload)
	if err == nil {
		login.Credential = &signingKey{i, key}
	} else if expired, ok := errors.AsType[expiredError](err); ok && i.preventedRenewal(expired.at) {
		err = i.unavailable(fmt.Errorf("%w, during an outage of the issuer", err))
	}
	return login, claims, err
}

// check validates the claims of a token whose signature is valid.
func (c *Claims) check(now time.Time, payload []byte) (*security.Login, map[string]any, error) {
	fail := func(format string, args ...any) (*security.Login, map[string]any, error) {
		return nil, nil, fmt.Errorf(format, args...)
	}
	claims := jwt.Claims{}
	if err := json.Unmarshal(payload, &claims); err != nil {
		return fail("the token's claims are not a JSON object")
	}
	expires, ok := timeOf(claims["exp"])
	switch {
	case !ok:
		return fail("the token has no expiration claim (exp)")
	case !now.Before(expires.Add(c.Skew)):
		return nil, nil, expiredError{expires}
	}
	if _, ok := timeOf(claims["iat"]); !ok {
		return fail("the token has no issued-at claim (iat)")
	}
	if from, ok := timeOf(claims["nbf"]); ok && now.Add(c.Skew).Before(from) {
		return fail("the token is not valid before %v", from)
	}
	if c.Issuer != "" && claims["iss"] != c.Issuer {
		return fail("the token's issuer is %.200v, but sasl.oauthbearer.expected.issuer is %s", claims["iss"], c.Issuer)
	}
	if len(c.Audiences) > 0 && !slices.ContainsFunc(texts(claims["aud"]), func(a string) bool { return slices.Contains(c.Audiences, a) }) {
		return fail("the token's audience is %.200v, but sasl.oauthbearer.expected.audience is %s", claims["aud"], strings.Join(c.Audiences, ","))
	}
	user, _ := claims.Get(c.Subject).(string)
	if user = strings.TrimSpace(user); user == "" {
		return fail("the token has no subject in claim %s", c.Subject)
	}
	if err := checkScope(claims.Get(c.Scope), c.RequiredScope); err != nil {
		return nil, nil, err
	}
	groups, err := c.groups(claims)
	if err != nil {
		return nil, nil, err
	}
	if err := c.checkRequired(claims, c.Prefix+user); err != nil {
		return nil, nil, err
	}
	return &security.Login{Principal: security.User(c.Prefix + user), Groups: groups, Expires: expires}, claims, nil
}

// timeOf reads seconds since 1970, which may have a fraction.
func timeOf(claim any) (time.Time, bool) {
	seconds, ok := claim.(float64)
	if !ok || seconds < 0 || seconds > 1<<40 {
		return time.Time{}, false
	}
	whole, fraction := math.Modf(seconds)
	return time.Unix(int64(whole), int64(fraction*1e9)), true
}

// texts reads a text or a list of them.
func texts(claim any) []string {
	switch v := claim.(type) {
	case string:
		return []string{v}
	case []any:
		var out []string
		for _, one := range v {
			if text, ok := one.(string); ok {
				out = append(out, text)
			}
		}
		return out
	}
	return nil
}
