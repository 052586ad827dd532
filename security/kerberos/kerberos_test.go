package kerberos

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/internal/testing/kerberostest"
)

type ticket = kerberostest.Ticket

var service = Name{[]string{"kafka", "localhost"}, "EXAMPLE.COM"}

func alice() ticket { return kerberostest.NewTicket("alice@EXAMPLE.COM", time.Now()) }

func write(t testing.TB, fs env.FS, name string, data []byte) {
	t.Helper()
	if err := fs.WriteFileAtomic(name, data); err != nil {
		t.Fatal(err)
	}
}

func options(t testing.TB, keytab []byte) AcceptorOptions {
	fs := env.NewMem()
	write(t, fs, "keytab", keytab)
	return AcceptorOptions{service, "keytab", defaultClockSkew, &ReplayCache{}, fs, slog.New(slog.DiscardHandler)}
}

func newAcceptor(t testing.TB) *Acceptor {
	a, err := NewAcceptor(options(t, kerberostest.Keytab(alice())))
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// exchange returns nil if the last message, and no earlier one, completes the authentication.
func exchange(a *Acceptor, messages ...[]byte) error {
	e := a.Begin()
	for i, m := range messages {
		_, done, err := e.Step(time.Now(), m)
		if err != nil {
			return err
		}
		if done != (i == len(messages)-1) {
			return fmt.Errorf("done is %v after message %d", done, i)
		}
	}
	return nil
}

func authenticate(a *Acceptor, k ticket) error {
	token, key := k.Token()
	choice := kerberostest.Wrap(key, kerberostest.NoSecurityLayer)
	if k.Mutual {
		return exchange(a, token, nil, choice)
	}
	return exchange(a, token, choice)
}

// expect checks that err contains want, or is nil if want is empty.
func expect(t *testing.T, name string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want %q", name, err, want)
	}
}

func TestTicketValidation(t *testing.T) {
	t.Parallel()
	a := newAcceptor(t)
	auth := func(edit func(*types.Authenticator)) func(*ticket) { return func(k *ticket) { k.Authenticator = edit } }
	for name, c := range map[string]struct {
		edit func(*ticket)
		want string
	}{
		"valid":           {func(*ticket) {}, ""},
		"mutual":          {func(k *ticket) { k.Mutual = true }, ""},
		"within the skew": {func(k *ticket) { k.End = k.Start.Add(-time.Minute) }, ""},
		"64 KiB":          {auth(func(a *types.Authenticator) { a.Cksum.Checksum = make([]byte, 64<<10) }), ""},
		"expired":         {func(k *ticket) { k.End = k.Start.Add(-6 * time.Minute) }, "expired"},
		"postdated":       {func(k *ticket) { k.Start = k.End }, "not valid before"},
		"invalid":         {func(k *ticket) { k.Invalid = true }, "marked invalid"},
		"other service":   {func(k *ticket) { k.Service = "http/localhost@EXAMPLE.COM" }, "the ticket is for"},
		"other realm":     {func(k *ticket) { k.Service = "kafka/localhost@EXAMPLE.ORG" }, "the ticket is for"},
		"other key":       {func(k *ticket) { k.ServicePassword = "other" }, "no key in keytab"},
		"RC4":             {func(k *ticket) { k.EncryptionType = etypeID.RC4_HMAC }, "uses RC4"},
		"RC4 subkey":      {auth(func(a *types.Authenticator) { _ = a.GenerateSeqNumberAndSubKey(etypeID.RC4_HMAC, 16) }), "subkey uses RC4"},
		"claimed name":    {auth(func(a *types.Authenticator) { a.CName.NameString = []string{"admin"} }), "different clients"},
		"claimed realm":   {auth(func(a *types.Authenticator) { a.CRealm = "EXAMPLE.ORG" }), "different clients"},
		"slow clock":      {auth(func(a *types.Authenticator) { a.CTime = a.CTime.Add(-6 * time.Minute) }), "clock skew"},
		"fast clock":      {auth(func(a *types.Authenticator) { a.CTime = a.CTime.Add(time.Hour) }), "clock skew"},
		"not GSSAPI":      {auth(func(a *types.Authenticator) { a.Cksum = types.Checksum{} }), "no GSSAPI checksum"},
	} {
		k := alice()
		c.edit(&k)
		expect(t, name, authenticate(a, k), c.want)
	}
}

func TestTransitedRealmsMustBeCheckedByTheKDC(t *testing.T) {
	t.Parallel()
	a := newAcceptor(t)
	var req messages.APReq
	req.Ticket.DecryptedEncPart = messages.EncTicketPart{Flags: types.NewKrbFlags(), Transited: messages.TransitedEncoding{Contents: []byte("EXAMPLE.ORG")}}
	expect(t, "unchecked", a.verify(time.Now(), &req), "has not checked that path")
	types.SetFlag(&req.Ticket.DecryptedEncPart.Flags, flags.TransitedPolicyChecked)
	expect(t, "checked, so the next rule applies", a.verify(time.Now(), &req), "expired")
}

func TestSecurityLayerChoice(t *testing.T) {
	t.Parallel()
	a := newAcceptor(t)
	const none = kerberostest.NoSecurityLayer
	for payload, want := range map[string]string{
		none + "alice@EXAMPLE.COM": "", none + "alice\x00": "", none + "kafka@localhost": "",
		none + "admin": "authorization id", "\x04\x00\x10\x00": "security layer", "\x01": "malformed",
	} {
		token, key := alice().Token()
		expect(t, payload, exchange(a, token, kerberostest.Wrap(key, payload)), want)
	}
	token, key := alice().Token()
	choice := kerberostest.Wrap(key, none)
	rotated := slices.Concat(choice[:16], choice[20:], choice[16:20])
	rotated[7] = 12
	expect(t, "rotated", exchange(a, token, rotated), "")
	expect(t, "replayed", exchange(a, token, rotated), "replay")
	token, _ = alice().Token()
	expect(t, "other session", exchange(a, token, choice), "wrong checksum")
}

func TestKeytabRotation(t *testing.T) {
	t.Parallel()
	a := newAcceptor(t)
	session := a.Begin()
	token, _ := alice().Token()
	_, _, err := session.Step(time.Now(), token)
	expect(t, "first key", err, "")
	next := alice()
	next.ServicePassword = "second"
	write(t, a.o.FS, "keytab", kerberostest.Keytab(alice(), next))
	expect(t, "both keys", errors.Join(authenticate(a, alice()), authenticate(a, next)), "")
	write(t, a.o.FS, "keytab", kerberostest.Keytab(next)[:30])
	expect(t, "half-written file", authenticate(a, next), "")
	expect(t, "session", session.Check(time.Now(), a), "")
	replacement, err := NewAcceptor(options(t, kerberostest.Keytab(next)))
	expect(t, "another keytab", err, "")
	expect(t, "another keytab without the key", session.Check(time.Now(), replacement), "removed")
	expect(t, "another keytab with the key", session.Check(time.Now(), newAcceptor(t)), "")
	write(t, a.o.FS, "keytab", kerberostest.Keytab(next))
	expect(t, "revoked session", session.Check(time.Now().Add(recheckInterval), a), "removed")
	expect(t, "removed key", authenticate(a, alice()), "no key in keytab")
}

func TestClientRequestsKeytabTypesFirst(t *testing.T) {
	t.Parallel()
	for keyType, want := range map[int32][]int32{
		etypeID.AES128_CTS_HMAC_SHA1_96:    {etypeID.AES128_CTS_HMAC_SHA1_96},
		etypeID.AES256_CTS_HMAC_SHA384_192: {etypeID.AES256_CTS_HMAC_SHA384_192, etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA1_96},
	} {
		if got := requestedTypes([]types.EncryptionKey{{KeyType: keyType}}); !slices.Equal(got, want) {
			t.Errorf("key type %d: got %v, want %v", keyType, got, want)
		}
	}
}

func TestUnusableKeytab(t *testing.T) {
	t.Parallel()
	weak := alice()
	weak.EncryptionType = etypeID.RC4_HMAC
	other := alice()
	other.Service = "kafka/other@EXAMPLE.COM"
	for want, data := range map[string][]byte{
		"uses RC4": kerberostest.Keytab(weak), other.Service: kerberostest.Keytab(other), "corrupt": kerberostest.Keytab(alice())[:60],
	} {
		_, err := NewAcceptor(options(t, data))
		expect(t, "start", err, want)
	}
}

func TestFullReplayCacheAllowsNoReplayAndLocksNobodyOut(t *testing.T) {
	t.Parallel()
	var c ReplayCache
	now := time.Now()
	expires := now.Add(time.Minute)
	c.add(now, "alice", []byte("first"), expires)
	for i := range maxAuthenticators + 10 {
		c.add(now, "busy", fmt.Append(nil, i), expires.Add(time.Minute+time.Duration(i)))
	}
	if len(c.seen) > maxAuthenticators || c.add(now, "alice", []byte("first"), expires) {
		t.Errorf("accepted an evicted authenticator, or has too many: %d", len(c.seen))
	}
	if !c.add(now, "alice", []byte("second"), expires.Add(time.Second)) || !c.add(now, "bob", []byte("third"), expires) {
		t.Error("rejected a new authenticator")
	}
	if c.add(now.Add(time.Hour), "bob", nil, expires.Add(time.Hour)); len(c.seen) != 1 || len(c.floors) != 0 {
		t.Errorf("%d entries and %d floors after an hour", len(c.seen), len(c.floors))
	}
}

const sampleConfig = `includedir conf.d
[libdefaults]
  # default_realm = COMMENT
  EXAMPLE.ORG = {
    clockskew = 1
  }
  default_realm = SECOND
  dns_canonicalize_hostname = fallback
  clockskew = 60
[realms]
  EXAMPLE.COM = {
    kdc = 127.0.0.1:1
  }
`

func configFS(t testing.TB, text string) env.FS {
	fs := env.NewMem()
	if err := fs.MkdirAll("conf.d"); err != nil {
		t.Fatal(err)
	}
	write(t, fs, "conf.d/a.conf.bak", []byte("[libdefaults]\ndefault_realm = BACKUP"))
	write(t, fs, "conf.d/b.conf", []byte("[libdefaults]\r\ndefault_realm = EXAMPLE.COM\r\n[realms]\r\nB = {\r\nkdc = 127.0.0.1:2\r\n}"))
	write(t, fs, "krb5.conf", []byte(text))
	return fs
}

func TestConfigWithIncludes(t *testing.T) {
	t.Parallel()
	c, err := ReadConfig(configFS(t, sampleConfig), "krb5.conf")
	if err != nil {
		t.Fatal(err)
	}
	if skew, err := c.ClockSkew(); skew != time.Minute || c.DefaultRealm() != "EXAMPLE.COM" {
		t.Errorf("skew %v (%v), realm %s", skew, err, c.DefaultRealm())
	}
	m, err := NewClient(ClientOptions{Config: c.ClientText(), Principal: "alice", Password: "secret"})
	if err != nil || len(m.(*initiator).config.Realms) != 2 {
		t.Errorf("%v: want two realms in\n%s", err, c.ClientText())
	}
	for text, want := range map[string]string{"include krb5.conf": "cycle", "include missing": "missing"} {
		_, err := ReadConfig(configFS(t, text), "krb5.conf")
		expect(t, text, err, want)
	}
}

func FuzzExchange(f *testing.F) {
	a := newAcceptor(f)
	token, key := alice().Token()
	f.Add(token, kerberostest.Wrap(key, kerberostest.NoSecurityLayer))
	f.Fuzz(func(t *testing.T, first, last []byte) {
		a.o.Replays = &ReplayCache{}
		e := a.Begin()
		_, early, err := e.Step(time.Now(), first)
		_, done, _ := e.Step(time.Now(), last)
		if early || done && (err != nil || e.Client.String() != "alice@EXAMPLE.COM") {
			t.Fatalf("authenticated as %s after %v", e.Client, err)
		}
		// Outside Step, which would hide a panic.
		if payload, err := unwrap(key, last); err == nil && !bytes.Equal(payload, []byte(kerberostest.NoSecurityLayer)) {
			t.Fatalf("accepted the payload %q", payload)
		}
	})
}

func FuzzKeytab(f *testing.F) {
	f.Add(kerberostest.Keytab(alice()))
	f.Fuzz(func(t *testing.T, data []byte) {
		if table, err := parseKeytab(data); err == nil {
			if keys, err := keysOf(table, service); err == nil && len(keys) == 0 {
				t.Fatal("neither a key nor an error")
			}
		}
	})
}

func FuzzConfig(f *testing.F) {
	f.Add(sampleConfig, "alice/host@REALM")
	f.Fuzz(func(t *testing.T, text, principal string) {
		c, err := ReadConfig(configFS(t, text), "krb5.conf")
		if err != nil {
			return
		}
		if skew, err := c.ClockSkew(); err == nil && skew <= 0 {
			t.Fatalf("skew %v", skew)
		}
		_, _ = NewClient(ClientOptions{Config: c.ClientText(), Principal: principal, Password: "secret"}) // contacts no KDC
	})
}
