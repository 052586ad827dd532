package node

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/security"
)

// A session of the web console is a cookie that says who has logged in, until when, and a signature of both. The key of the signature is made of
// the user's SCRAM credential in the metadata: so a session is good on every node, and ends when the password changes. Users whose passwords
// are in the configuration have none, so their sessions are good on the node that has checked the password, until it ends.

// sessionTime is how long nobody has to log in again.
const sessionTime = 12 * time.Hour

// begin is admin.Options.LogIn: it checks a password as if it had come with the request, and returns the cookie of a session.
func (a adminLogin) begin(r *http.Request, user, password string) (*http.Cookie, error) {
	address, err := addressOf(r)
	if err != nil {
		return nil, err
	}
	with := r.Clone(r.Context())
	with.SetBasicAuth(user, password)
	if _, err := a.logIn(with, address); err != nil {
		return nil, err
	}
	until := a.o.Env.Clock.Now().Add(sessionTime)
	value := base64.RawURLEncoding.EncodeToString([]byte(user)) + "." + strconv.FormatInt(until.Unix(), 10)
	c := a.endedSession(r)
	c.Value, c.MaxAge = value+"."+a.signatures(user, value)[0], int(sessionTime/time.Second)
	return c, nil
}

// endedSession is admin.Options.LogOut: a cookie that takes the place of another one, and says nothing.
func (a adminLogin) endedSession(r *http.Request) *http.Cookie {
	return &http.Cookie{Name: a.cookieName(), Path: "/", MaxAge: -1, HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteLaxMode}
}

// cookieName is another one for each cluster: browsers send a cookie to all ports of a host.
func (a adminLogin) cookieName() string {
	id := sha256.Sum256([]byte(a.quorum.Image().ClusterID()))
	return "streambus-" + hex.EncodeToString(id[:4])
}

// signatures returns those that are valid for a user's session: by the credentials in the metadata, and by the key of this node.
func (a adminLogin) signatures(user, value string) (valid []string) {
	sign := func(key []byte) {
		h := hmac.New(sha256.New, key)
		h.Write([]byte("console session " + value))
		valid = append(valid, base64.RawURLEncoding.EncodeToString(h.Sum(nil)))
	}
	for _, m := range []security.ScramMechanism{security.ScramSHA512, security.ScramSHA256} {
		if c := a.quorum.Image().ScramCredential(user, m); c != nil {
			sign([]byte(c.StoredKey.Reveal()))
		}
	}
	if len(valid) == 0 {
		sign(a.passwords.key[:])
	}
	return valid
}

// session returns the user of a request's cookie.
func (a adminLogin) session(r *http.Request) (user string, ok bool) {
	c, err := r.Cookie(a.cookieName())
	if err != nil {
		return "", false
	}
	at := strings.LastIndexByte(c.Value, '.')
	name, until, _ := strings.Cut(c.Value[:max(at, 0)], ".")
	seconds, err := strconv.ParseInt(until, 10, 64)
	who, err2 := base64.RawURLEncoding.DecodeString(name)
	if err != nil || err2 != nil || a.o.Env.Clock.Now().Unix() >= seconds {
		return "", false
	}
	for _, valid := range a.signatures(string(who), c.Value[:at]) {
		ok = ok || hmac.Equal([]byte(valid), []byte(c.Value[at+1:]))
	}
	return string(who), ok
}
