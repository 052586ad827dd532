package security

import (
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/streambus/streambus/internal/config"
)

var noon = time.Unix(1_700_000_000, 0)

// logIn runs a client against a mechanism.
func logIn(t *testing.T, client sasl.Mechanism, server Mechanism) (*Login, error) {
	t.Helper()
	session, message, err := client.Authenticate(context.Background(), "host")
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		answer, login, err := server.Step(noon, message)
		if err != nil {
			return nil, err
		}
		done, next, err := session.Challenge(answer)
		if login != nil {
			if err != nil || !done {
				t.Fatalf("the server is done, the client is not: %v, %v", done, err)
			}
			return login, nil
		}
		if err != nil {
			return nil, err
		}
		message = next
	}
	t.Fatal("the login does not end")
	return nil, nil
}

func accountsOf(t *testing.T, m ScramMechanism, name, password string, account ScramAccount) ScramAccounts {
	t.Helper()
	var err error
	if account.Credential, err = NewScramCredential(m, config.NewSecret(password), []byte("salt"), 4096); err != nil {
		t.Fatal(err)
	}
	return ScramAccounts{Unknown: config.NewSecret("k"), Find: func(user string, token bool) (ScramAccount, bool) {
		return account, user == name && !token || user == "token-"+name && token
	}}
}

func TestScramLogins(t *testing.T) {
	for _, m := range []ScramMechanism{ScramSHA256, ScramSHA512} {
		for _, name := range []string{"alice", "a=b,c", "=2C", "Jürgen"} {
			accounts := accountsOf(t, m, name, "pencil ü", ScramAccount{Principal: User(name), Expires: noon.Add(time.Hour)})
			client := func(a scram.Auth) sasl.Mechanism {
				if m == ScramSHA512 {
					return a.AsSha512Mechanism()
				}
				return a.AsSha256Mechanism()
			}
			login, err := logIn(t, client(scram.Auth{User: name, Pass: "pencil ü"}), NewScram(m, accounts, "server"))
			if err != nil || *login != (Login{Principal: User(name), Expires: noon.Add(time.Hour)}) {
				t.Errorf("%v %s: %+v, %v", m, name, login, err)
			}
			login, err = logIn(t, client(scram.Auth{User: "token-" + name, Pass: "pencil ü", IsToken: true}), NewScram(m, accounts, "server"))
			if err != nil || !login.ByToken || login.Principal != User(name) {
				t.Errorf("%v token: %+v, %v", m, login, err)
			}
			for _, wrong := range []scram.Auth{{User: name, Pass: "pencil"}, {User: "x" + name, Pass: "pencil ü"}, {User: name, Pass: "pencil ü", IsToken: true}} {
				if _, err := logIn(t, client(wrong), NewScram(m, accounts, "server")); err == nil {
					t.Errorf("%v %s: %+v is let in", m, name, wrong)
				} else if text := LoginErrorText(err, m.String(), false); text != "Authentication failed during authentication due to invalid credentials with SASL mechanism "+m.String() {
					t.Errorf("the client is told %q", text)
				}
			}
		}
	}
}

// The example of RFC 7677.
func TestScramExample(t *testing.T) {
	salt, _ := base64.StdEncoding.DecodeString("W22ZaJ0SNY7soEsUEjb6gQ==")
	credential, err := NewScramCredential(ScramSHA256, config.NewSecret("pencil"), salt, 4096)
	if err != nil {
		t.Fatal(err)
	}
	begin := func() *Scram {
		accounts := ScramAccounts{Find: func(string, bool) (ScramAccount, bool) { return ScramAccount{Credential: credential}, true }}
		s := NewScram(ScramSHA256, accounts, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0")
		answer, _, err := s.Step(noon, []byte("n,,n=user,r=rOprNGfwEbeRWgbNEkqO"))
		if want := "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"; err != nil || string(answer) != want {
			t.Fatalf("%s, %v", answer, err)
		}
		return s
	}
	final := "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
	s := begin()
	answer, login, err := s.Step(noon, []byte(final))
	if err != nil || login == nil || string(answer) != "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=" {
		t.Errorf("%s, %v, %v", answer, login, err)
	}
	if _, _, err := s.Step(noon, []byte(final)); err == nil {
		t.Error("the final message counts twice")
	}
	for i := range final {
		changed := []byte(final)
		changed[i] ^= 1
		if _, login, err := begin().Step(noon, changed); err == nil || login != nil {
			t.Errorf("accepted: %s", changed)
		}
	}
}

// librdkafka before 2.6.1 sends the client's part of the nonce twice in its final message.
func TestScramAcceptsADoubledNonce(t *testing.T) {
	accounts := accountsOf(t, ScramSHA256, "alice", "pencil", ScramAccount{Principal: User("alice")})
	for nonce, welcome := range map[string]bool{"clientserver": true, "clientclientserver": true, "clientserverserver": false, "clientclientclientserver": false, "client": false, "server": false} {
		s := NewScram(ScramSHA256, accounts, "server")
		first := "n=alice,r=client"
		answer, _, err := s.Step(noon, []byte("n,,"+first))
		if err != nil {
			t.Fatal(err)
		}
		salted, err := pbkdf2.Key(sha256.New, "pencil", []byte("salt"), 4096, 32)
		if err != nil {
			t.Fatal(err)
		}
		proof := ScramSHA256.hmac(salted, "Client Key")
		stored := sha256.Sum256(proof)
		final := "c=biws,r=" + nonce
		subtle.XORBytes(proof, proof, ScramSHA256.hmac(stored[:], first+","+string(answer)+","+final))
		_, login, err := s.Step(noon, []byte(final+",p="+base64.StdEncoding.EncodeToString(proof)))
		if (login != nil) != welcome {
			t.Errorf("nonce %s: %v, %v", nonce, login, err)
		}
	}
}

func TestUnknownUsersLookLikeOthers(t *testing.T) {
	accounts := accountsOf(t, ScramSHA256, "alice", "p", ScramAccount{Expires: noon})
	ask := func(key, user string) string {
		accounts.Unknown = config.NewSecret(key)
		answer, _, err := NewScram(ScramSHA256, accounts, "server").Step(noon, []byte("n,,n="+user+",r=client"))
		if err != nil {
			t.Fatal(err)
		}
		return string(answer)
	}
	bob := ask("k", "bob")
	if bob != ask("k", "bob") {
		t.Error("an unknown user has another salt each time")
	}
	if bob == ask("k", "carol") || bob == ask("l", "bob") {
		t.Error("unknown users share a salt")
	}
	if ask("k", "alice") == "r=clientserver,s=c2FsdA==,i=4096" {
		t.Error("an expired credential is used")
	}
	encoded := strings.TrimSuffix(strings.TrimPrefix(bob, "r=clientserver,s="), ",i=4096")
	if salt, err := base64.StdEncoding.DecodeString(encoded); err != nil || len(salt) < 22 || len(salt) > 26 {
		t.Errorf("the salt %q does not look like those of Kafka's tools", salt)
	}
}

func TestMalformedScramMessagesFail(t *testing.T) {
	accounts := accountsOf(t, ScramSHA256, "alice", "p", ScramAccount{})
	for _, first := range []string{"", "n", "n,,", "p=tls-unique,,n=alice,r=x", "n,x=alice,n=alice,r=x", "n,,m=1,n=alice,r=x", "n,,n=alice", "n,,n=,r=x", "n,,n=a=b,r=x", "n,,n=alice,r=", "n,,n=alice,r=x y",
		"n,,n=alice,r=x,", "n,a=bob,n=alice,r=x", "n,,n=a\x00,r=x"} {
		s := NewScram(ScramSHA256, accounts, "server")
		if answer, _, err := s.Step(noon, []byte(first)); err == nil {
			t.Errorf("%q is answered with %s", first, answer)
		}
		if _, _, err := s.Step(noon, []byte("n,,n=alice,r=x")); !errors.Is(err, errLoginOver) {
			t.Errorf("after %q the login goes on", first)
		}
	}
	for _, first := range []string{"n,,n=alice,r=x", "y,,n=alice,r=x", "n,a=alice,n=alice,r=x", "n,,n=alice,r=x,other=thing"} {
		if _, _, err := NewScram(ScramSHA256, accounts, "server").Step(noon, []byte(first)); err != nil {
			t.Errorf("%q: %v", first, err)
		}
	}
}

func TestPlainLogins(t *testing.T) {
	module, err := ParseJAASConfig(PlainLoginModule + ` required user_alice="s3cret" user_="nobody";`)
	if err != nil {
		t.Fatal(err)
	}
	server := func() *Plain { return &Plain{Password: PlainPasswords([]LoginModule{module})} }
	if login, err := logIn(t, plain.Auth{User: "alice", Pass: "s3cret"}.AsMechanism(), server()); err != nil || login.Principal != User("alice") {
		t.Errorf("%+v, %v", login, err)
	}
	for message, want := range map[string]string{
		"\x00alice\x00other":              "Authentication failed: Invalid username or password",
		"\x00bob\x00s3cret":               "Authentication failed: Invalid username or password",
		"\x00\x00nobody":                  "Authentication failed: username not specified",
		"\x00alice\x00":                   "Authentication failed: password not specified",
		"bob\x00alice\x00s3cret":          "Authentication failed: Client requested an authorization id that is different from username",
		"alice":                           "Invalid SASL/PLAIN response: expected 3 tokens, got 1",
		"\x00alice\x00s3cret\x00\x00\x00": "Invalid SASL/PLAIN response: expected 3 tokens, got 4",
	} {
		_, login, err := server().Step(noon, []byte(message))
		if err == nil || login != nil || LoginErrorText(err, PlainMechanism, false) != want {
			t.Errorf("%q: %v", message, err)
		}
	}
}

type fakeTokens struct{}

func (fakeTokens) CheckToken(now time.Time, token string) (string, time.Time, error) {
	switch token {
	case "good":
		return "alice", now.Add(time.Minute), nil
	case "narrow":
		return "", time.Time{}, &InsufficientScope{"kafka"}
	}
	return "", time.Time{}, errors.New("bad signature")
}

func TestOAuthLogins(t *testing.T) {
	for _, auth := range []oauth.Auth{{Token: "good"}, {Token: "good", Zid: "alice", Extensions: map[string]string{"a": "b"}}} {
		if login, err := logIn(t, auth.AsMechanism(), &OAuth{Tokens: fakeTokens{}}); err != nil || *login != (Login{Principal: User("alice"), Expires: noon.Add(time.Minute)}) {
			t.Errorf("%+v, %v", login, err)
		}
	}
	for token, want := range map[string]string{"forged": `{"status":"invalid_token"}`, "narrow": `{"status":"insufficient_scope", "scope":"kafka"}`} {
		o := &OAuth{Tokens: fakeTokens{}}
		answer, login, err := o.Step(noon, []byte("n,,\x01auth=Bearer "+token+"\x01\x01"))
		if string(answer) != want || login != nil || err != nil {
			t.Errorf("%s, %v, %v", answer, login, err)
		}
		if _, _, err = o.Step(noon, []byte("\x01")); LoginErrorText(err, OAuthMechanism, false) != want {
			t.Errorf("%v", err)
		}
	}
	for _, message := range []string{"", "\x01", "n,,\x01\x01", "n,,auth=Bearer good\x01\x01", "n,,\x01auth=Bearer good\x01", "n,,\x01auth=Basic good\x01\x01", "n,,\x01auth=Bearer g,d\x01\x01",
		"n,,\x01a1=b\x01auth=Bearer good\x01\x01", "n,,\x01x=y\x01\x01", "n,a=bob,\x01auth=Bearer good\x01\x01", "n,,\x01auth=Bearer good\x01\x01\x01", "p=x,,\x01auth=Bearer good\x01\x01"} {
		if _, login, err := (&OAuth{Tokens: fakeTokens{}}).Step(noon, []byte(message)); err == nil || login != nil {
			t.Errorf("%q is accepted", message)
		}
	}
}

// FuzzLogins: no message lets anybody in who does not know a secret, and none makes the server panic.
func FuzzLogins(f *testing.F) {
	for _, seed := range [][2]string{
		{"n,,n=user,r=rOprNGfwEbeRWgbNEkqO", "c=biws,r=rOprNGfwEbeRWgbNEkqOserver,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="},
		{"\x00alice\x00other", ""}, {"n,,\x01auth=Bearer forged\x01\x01", "\x01"}, {"n,a==2C=3D,n==2C=3D,r=x,tokenauth=true", "c=,r=xserver,p="},
	} {
		f.Add(seed[0], seed[1])
	}
	nobody := ScramAccounts{Find: func(string, bool) (ScramAccount, bool) { return ScramAccount{}, false }}
	f.Fuzz(func(t *testing.T, first, second string) {
		for _, m := range []Mechanism{NewScram(ScramSHA256, nobody, "server"), &OAuth{Tokens: noTokens{}}, &Plain{Password: func(string) (config.Secret, bool) { return config.Secret{}, false }}} {
			for _, message := range []string{first, second, first} {
				if _, login, _ := m.Step(noon, []byte(message)); login != nil {
					t.Fatalf("%T lets %v in", m, login)
				}
			}
		}
	})
}

type noTokens struct{}

func (noTokens) CheckToken(time.Time, string) (string, time.Time, error) {
	return "", time.Time{}, errors.New("no")
}

// FuzzParsers: configurations and subjects are read or refused, without a panic.
func FuzzParsers(f *testing.F) {
	f.Add("a.B required x=\"y\\101\" /* c */ z=1;", "RULE:^CN=(.*?),.*$/$1/L,DEFAULT")
	f.Fuzz(func(t *testing.T, text, rules string) {
		_, _ = ParseJAASConfig(text)
		_, _ = ParseJAASFile("A { " + text + " };")
		_, _ = DistinguishedName([]byte(text))
		if m, err := ParsePrincipalMapping(rules); err == nil {
			_, _ = m.Name(text)
		}
		a := ACL{Host: text}
		_ = a.Validate()
	})
}
