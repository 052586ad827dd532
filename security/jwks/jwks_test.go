package jwks

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/testwait"
	"github.com/streambus/streambus/security"
)

var (
	_     security.TokenChecker = (*Issuer)(nil)
	start                       = time.Unix(1_700_000_000, 0)
)

// issuer is a server on the loopback that has keys.
type issuer struct {
	t   testing.TB
	url string

	mu      sync.Mutex
	body    string
	fetches int
	keys    map[string]crypto.Signer
}

func newIssuer(t testing.TB) *issuer {
	is := &issuer{t: t, keys: map[string]crypto.Signer{}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		is.mu.Lock()
		defer is.mu.Unlock()
		if is.fetches++; is.body == "" {
			w.WriteHeader(http.StatusBadGateway)
		}
		_, _ = w.Write([]byte(is.body))
	}))
	t.Cleanup(server.Close)
	is.url = server.URL
	return is
}

func (is *issuer) count() int {
	is.mu.Lock()
	defer is.mu.Unlock()
	return is.fetches
}

// publish adds keys to those that the server tells. It also tells one of a type that nobody knows.
func (is *issuer) publish(keys map[string]crypto.Signer) {
	is.t.Helper()
	is.mu.Lock()
	defer is.mu.Unlock()
	set := []any{map[string]string{"kty": "new"}}
	for id, key := range keys {
		is.keys[id] = key
	}
	for id, key := range is.keys {
		set = append(set, jose.JSONWebKey{Key: key.Public(), KeyID: id, Use: "sig"})
	}
	body, err := json.Marshal(map[string]any{"keys": set})
	if err != nil {
		is.t.Fatal(err)
	}
	is.body = string(body)
}

// sign makes a token.
func sign(t testing.TB, algorithm jose.SignatureAlgorithm, id string, key any, claims map[string]any) string {
	t.Helper()
	s, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, (&jose.SignerOptions{}).WithHeader("kid", id))
	if err != nil {
		t.Fatal(err)
	}
	payload, err := json.Marshal(claims)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := s.Sign(payload)
	if err != nil {
		t.Fatal(err)
	}
	text, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func newKey(t testing.TB) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// good are the claims of a good token, with changes.
func good(changes ...any) map[string]any {
	claims := map[string]any{
		"sub": "alice", "exp": start.Unix() + 100, "iat": start.Unix(), "iss": "https://issuer", "aud": []string{"other", "kafka"},
	}
	for i := 0; i < len(changes); i += 2 {
		if claims[changes[i].(string)] = changes[i+1]; changes[i+1] == nil {
			delete(claims, changes[i].(string))
		}
	}
	return claims
}

// opened are an Issuer's options, its clock and its log.
type opened struct {
	*Issuer
	clock *env.FakeClock
	log   *bytes.Buffer
}

func open(t testing.TB, url string, claims Claims) opened {
	t.Helper()
	o := opened{clock: env.NewFakeClock(start), log: &bytes.Buffer{}}
	options := Options{URL: url, Claims: claims, Refresh: time.Hour, RetryMin: 100 * time.Millisecond, RetryMax: 10 * time.Second,
		Env: env.System(), Logger: slog.New(slog.NewTextHandler(o.log, nil))}
	options.Env.Clock = o.clock
	var err error
	if o.Issuer, err = Open(options); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(o.Close)
	return o
}

var strict = Claims{Subject: "sub", Audiences: []string{"kafka"}, Issuer: "https://issuer", Skew: 30 * time.Second}

func TestTokensOfEveryAlgorithmWithAPublicKeyAreGood(t *testing.T) {
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	_, edKey, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	is := newIssuer(t)
	is.publish(map[string]crypto.Signer{"r": rsaKey, "e": newKey(t), "d": edKey})
	i := open(t, is.url, strict)
	for algorithm, id := range map[jose.SignatureAlgorithm]string{jose.RS256: "r", jose.RS512: "r", jose.PS256: "r", jose.ES256: "e", jose.EdDSA: "d"} {
		user, expires, err := i.CheckToken(start, sign(t, algorithm, id, is.keys[id], good()))
		if err != nil || user != "alice" || !expires.Equal(start.Add(100*time.Second)) {
			t.Errorf("%s: %s %v %v", algorithm, user, expires, err)
		}
	}
	public, err := json.Marshal(rsaKey.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	for _, token := range []string{"", "a.b.c", sign(t, jose.HS256, "r", public, good()), unsigned(good())} {
		if _, _, err := i.CheckToken(start, token); err == nil || !strings.Contains(err.Error(), "not a JWT with a supported signature") {
			t.Errorf("%s: %v", token, err)
		}
	}
	if _, _, err := i.CheckToken(start, sign(t, jose.ES256, "e", newKey(t), good())); err == nil || !strings.Contains(err.Error(), "invalid token signature") {
		t.Errorf("signed by somebody else: %v", err)
	}
}

func TestClaimsDecide(t *testing.T) {
	is := newIssuer(t)
	is.publish(map[string]crypto.Signer{"k": newKey(t)})
	i := open(t, is.url, strict)
	lax := open(t, is.url, Claims{Subject: "email"})
	members := open(t, is.url, Claims{Subject: "sub", RequiredClaim: []string{"realm.groups=kafka", "hd=example.com", "verified=true"}})
	for _, row := range []struct {
		i      opened
		claims map[string]any
		want   string // empty: good
	}{
		{i, good("aud", "kafka"), ""},
		{i, good("exp", float64(start.Unix())-29.5), ""},
		{i, good("exp", start.Unix()-30), "token expired"},
		{i, good("exp", nil), "no expiration claim"},
		{i, good("exp", "soon"), "no expiration claim"},
		{i, good("iat", nil), "no issued-at claim"},
		{i, good("nbf", start.Unix()+30), ""},
		{i, good("nbf", start.Unix()+31), "is not valid before"},
		{i, good("iss", "https://other"), "token's issuer is https://other"},
		{i, good("iss", nil), "token's issuer is"},
		{i, good("aud", "other"), "token's audience is other, but sasl.oauthbearer.expected.audience is kafka"},
		{i, good("aud", nil), "token's audience is"},
		{i, good("sub", " "), "no subject in claim sub"},
		{i, good("sub", 7), "no subject"},
		{lax, good("email", "alice", "iss", nil, "aud", nil), ""},
		{lax, good(), "no subject in claim email"},
		{members, good("realm", map[string]any{"groups": []string{"other", "kafka"}}), ""},
		{members, good("hd", "example.com"), ""},
		{members, good("verified", true), ""},
		{members, good("hd", "example.com.example", "verified", false, "realm", map[string]any{"groups": "kafka-x"}), "matches no entry"},
		{members, good(), "sasl.oauthbearer.required.claim"},
		{lax, good("email", "alice", "exp", start.Unix()), "token expired"},
	} {
		user, _, err := row.i.CheckToken(start, sign(t, jose.ES256, "k", is.keys["k"], row.claims))
		if row.want == "" && (err != nil || user != "alice") || row.want != "" && (err == nil || !strings.Contains(err.Error(), row.want)) {
			t.Errorf("%v: %s %v, want %q", row.claims, user, err, row.want)
		}
	}
}

func TestKeysAreFetchedAgainWhenTheyAreOldAndAfterFailures(t *testing.T) {
	is := newIssuer(t) // it has no keys yet
	i := open(t, is.url, strict)
	fetched := func(n int) {
		t.Helper()
		testwait.Until(t, fmt.Sprintf("the key set is fetched %d times", n), func() bool {
			requested := is.count() >= n
			i.mu.Lock()
			defer i.mu.Unlock()
			return requested && i.running == nil
		})
	}
	fetched(1)
	i.clock.Advance(100 * time.Millisecond)
	fetched(2)
	i.clock.Advance(100 * time.Millisecond)
	is.publish(map[string]crypto.Signer{"k": newKey(t)})
	i.clock.Advance(100 * time.Millisecond)
	fetched(3)
	if log := i.log.String(); strings.Count(log, "cannot fetch the JWKS") != 1 || !strings.Contains(log, "502 Bad Gateway") || !strings.Contains(log, "JWKS fetch recovered") {
		t.Error(log)
	}
	if _, _, err := i.CheckToken(start, sign(t, jose.ES256, "k", is.keys["k"], good())); err != nil {
		t.Error(err)
	}
	i.clock.Advance(time.Hour)
	fetched(4)
}

func TestKeysComeFromAFile(t *testing.T) {
	is := newIssuer(t)
	is.publish(map[string]crypto.Signer{"k": newKey(t)})
	path := filepath.Join(t.TempDir(), "keys.json")
	if err := os.WriteFile(path, []byte(is.body), 0o600); err != nil {
		t.Fatal(err)
	}
	i := open(t, "file://"+path, strict)
	if _, _, err := i.CheckToken(start, sign(t, jose.ES256, "", is.keys["k"], good())); err != nil || is.count() != 0 {
		t.Error(err)
	}
	for _, url := range []string{"ftp://x", "keys.json", "http://[::1"} {
		if _, err := Open(Options{URL: url}); err == nil {
			t.Errorf("%s is taken", url)
		}
	}
}

func unsigned(claims map[string]any) string {
	payload, _ := json.Marshal(claims)
	return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + base64.RawURLEncoding.EncodeToString(payload) + "."
}

func TestUnsignedTokensAreGoodOnlyWhereTheyAreAskedFor(t *testing.T) {
	u := &Unsigned{Claims: Claims{Subject: "sub"}, Scope: "scope", RequiredScope: []string{"LOGIN", "BROKER"}}
	if user, _, err := u.CheckToken(start, unsigned(good("scope", "LOGIN BROKER X", "iat", nil))); err != nil || user != "alice" {
		t.Error(user, err)
	}
	var scope *security.InsufficientScope
	if _, _, err := u.CheckToken(start, unsigned(good("scope", []string{"LOGIN"}))); !errors.As(err, &scope) || scope.Needed != "LOGIN BROKER" {
		t.Error(err)
	}
	for _, token := range []string{"", "a.b.", unsigned(good()) + "x", sign(t, jose.ES256, "", newKey(t), good()), unsigned(good("exp", 5))} {
		if _, _, err := u.CheckToken(start, token); err == nil || errors.As(err, &scope) {
			t.Errorf("%s: %v", token, err)
		}
	}
}
