package nodes

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/streambus/streambus/security"
)

const (
	oldSecret = "0123456789abcdef0123456789abcdef"
	newSecret = "fedcba9876543210fedcba9876543210"
)

func secret(t *testing.T, lines ...string) *Secret {
	t.Helper()
	s, err := ParseSecret([]byte(strings.Join(lines, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// meet connects two nodes over a real connection, and returns what each end says.
func meet(t *testing.T, calling, listening *Channel) (callErr, acceptErr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	accepted := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			accepted <- err
			return
		}
		defer c.Close()
		_ = c.SetDeadline(time.Now().Add(10 * time.Second))
		s, err := listening.Accept(c)
		if err == nil {
			_, err = io.Copy(s, io.LimitReader(s, 5))
		}
		accepted <- err
	}()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(10 * time.Second))
	conn := c
	if calling != nil {
		conn, callErr = calling.Call(c)
	}
	if callErr == nil {
		_, callErr = conn.Write([]byte("hello"))
		back := make([]byte, 5)
		if _, err := io.ReadFull(conn, back); callErr == nil && err != nil {
			callErr = err
		} else if callErr == nil && string(back) != "hello" {
			callErr = fmt.Errorf("got %q", back)
		}
	}
	c.Close()
	return callErr, <-accepted
}

func channel(t *testing.T, node int32, s *Secret) *Channel {
	t.Helper()
	c, err := NewChannel(s, node, false)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestNodesWithACommonSecretTrustEachOther(t *testing.T) {
	before, during, after := secret(t, oldSecret), secret(t, newSecret, oldSecret), secret(t, "# since spring", "", newSecret+"\r")
	for _, pair := range [][2]*Secret{{before, before}, {before, during}, {during, before}, {during, during}, {during, after}, {after, during}} {
		if callErr, acceptErr := meet(t, channel(t, 1, pair[0]), channel(t, 2, pair[1])); callErr != nil || acceptErr != nil {
			t.Errorf("%v, %v", callErr, acceptErr)
		}
	}
	callErr, acceptErr := meet(t, channel(t, 1, before), channel(t, 2, after))
	if !errors.Is(callErr, ErrSecret) || !errors.Is(acceptErr, ErrSecret) {
		t.Errorf("with different secrets: %v, %v", callErr, acceptErr)
	}
}

func TestWhoeverHasNoSecretIsLetInOnlyWhileItIsOptional(t *testing.T) {
	c := channel(t, 1, secret(t, oldSecret))
	if _, err := meet(t, nil, c); !errors.Is(err, ErrPlain) {
		t.Errorf("without a secret: %v", err)
	}
	c.optional = true
	if callErr, acceptErr := meet(t, nil, c); callErr != nil || acceptErr != nil {
		t.Errorf("while it is optional: %v, %v", callErr, acceptErr)
	}
}

// A proof that was made for one connection is worth nothing on another.
func TestAProofIsBoundToItsConnection(t *testing.T) {
	s := secret(t, oldSecret)
	caller := NewCaller(s, 1, nonce(), []byte("this one"))
	called, err := NewCalled(s, 2, nonce(), []byte("another"), caller.First())
	if err != nil {
		t.Fatal(err)
	}
	proofs, err := caller.Prove(called.First())
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := called.Check(proofs); !errors.Is(err, ErrSecret) {
		t.Errorf("accepted, or %v", err)
	}
}

func TestFilesThatHoldNoSecretAreRefused(t *testing.T) {
	for _, file := range []string{"", "# only words", "short", strings.Repeat(oldSecret+"\n", 3)} {
		if _, err := ParseSecret([]byte(file)); err == nil || strings.Contains(err.Error(), "short\"") {
			t.Errorf("%q: %v", file, err)
		}
	}
}

func TestASecretIsNeverPrinted(t *testing.T) {
	s := secret(t, oldSecret)
	text := fmt.Sprint(s) + fmt.Sprintf("%v %+v %#v %s %x %q", s, s, s, s, s, s)
	if strings.Contains(text, "0123") || strings.Contains(text, fmt.Sprintf("%x", s.keys[0])[:8]) {
		t.Error(text)
	}
}

func TestANodeLogsInToABroker(t *testing.T) {
	mine, its := secret(t, newSecret, oldSecret), secret(t, oldSecret)
	m := NewMechanism(its, 2)
	var login *security.Login
	send := func(message []byte) (answer []byte, err error) {
		answer, login, err = m.Step(time.Time{}, message)
		return answer, err
	}
	if err := LogIn(mine, 7, send); err != nil || login == nil || login.Principal.String() != "Node:7" {
		t.Errorf("%v, %+v", err, login)
	}
	m, login = NewMechanism(its, 2), nil
	if err := LogIn(secret(t, newSecret), 7, send); err == nil || login != nil {
		t.Errorf("with another secret: %v, %+v", err, login)
	}
	m = NewMechanism(its, 2)
	if _, _, err := m.Step(time.Time{}, []byte("short")); err == nil {
		t.Error("a malformed message is accepted")
	}
}

func TestSecretFilesKeepTheKeysOfEarlierReleases(t *testing.T) {
	const text = "0123456789abcdef"
	utf16 := "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
	for file, want := range map[string]string{
		"\ufeff" + text + "\r": text,
		text + "\xe9\n":        text + "\xe9",
		"\xff\xfe" + text:      "\xff\xfe" + text, // random bytes may start like UTF-16
		utf16:                  utf16,
		utf16 + "\r\x00\n\x00": text, // rejected by earlier releases

		"\xfe\xff\x00" + strings.Join(strings.Split("# this comment is not a secret\n"+text+"\n", ""), "\x00"): text,
	} {
		if s, err := ParseSecret([]byte(file)); err != nil || len(s.keys) != 1 || [sha256.Size]byte(s.keys[0]) != sha256.Sum256([]byte(want)) {
			t.Errorf("%q does not yield the key of %q: %v", file, want, err)
		}
	}
}
