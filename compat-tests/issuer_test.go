package compat

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// issuer gives tokens to clients that know its secret, as an OAuth server does, and tells its keys to brokers. The user is the client's id.
type issuer struct {
	*httptest.Server
	key *rsa.PrivateKey
}

const issuerSecret = "of-the-issuer"

func startIssuer(t testing.TB) *issuer {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	i := &issuer{key: key}
	pages := http.NewServeMux()
	pages.HandleFunc("/keys", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"keys":[{"kty":"RSA","kid":"1","alg":"RS256","use":"sig","n":%q,"e":"AQAB"}]}`, base64.RawURLEncoding.EncodeToString(key.N.Bytes()))
	})
	pages.HandleFunc("/token", func(w http.ResponseWriter, r *http.Request) {
		user, secret, _ := r.BasicAuth()
		if secret != issuerSecret {
			http.Error(w, "who is that?", http.StatusUnauthorized)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"access_token":%q,"token_type":"Bearer","expires_in":3600}`, i.token(t, map[string]any{"sub": user}))
	})
	i.Server = httptest.NewServer(pages)
	t.Cleanup(i.Close)
	return i
}

// token signs claims; what a token must have is added.
func (i *issuer) token(t testing.TB, claims map[string]any) string {
	now := time.Now().Unix()
	all := map[string]any{"iss": i.URL, "aud": "kafka", "iat": now, "exp": now + 3600, "scope": "kafka"}
	for name, value := range claims {
		if all[name] = value; value == nil {
			delete(all, name)
		}
	}
	payload, err := json.Marshal(all)
	if err != nil {
		t.Error(err)
	}
	text := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"RS256","kid":"1"}`)) + "." + base64.RawURLEncoding.EncodeToString(payload)
	sum := sha256.Sum256([]byte(text))
	signature, err := rsa.SignPKCS1v15(rand.Reader, i.key, crypto.SHA256, sum[:])
	if err != nil {
		t.Error(err)
	}
	return text + "." + base64.RawURLEncoding.EncodeToString(signature)
}

// allowed is the flag by which Java may ask the issuer.
func (i *issuer) allowed() string {
	return "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + i.URL + "/keys," + i.URL + "/token"
}

// properties let clients log in to a listener with the issuer's tokens.
func (i *issuer) properties(listener string) []string {
	prefix := "listener.name." + listener + ".oauthbearer.sasl."
	return []string{
		prefix + "jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
		prefix + "server.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
		prefix + "oauthbearer.jwks.endpoint.url=" + i.URL + "/keys",
		prefix + "oauthbearer.expected.audience=kafka", prefix + "oauthbearer.expected.issuer=" + i.URL,
	}
}
