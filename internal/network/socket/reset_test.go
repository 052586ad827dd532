package socket

import (
	"crypto/tls"
	"errors"
	"net"
	"syscall"
	"testing"
)

func TestResetOnCloseReachesTheSocketBeneathTLS(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	dialed, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	encrypted := tls.Client(dialed, &tls.Config{})
	ResetOnClose(encrypted)
	_ = encrypted.Close()
	if _, err := accepted.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the other end read %v", err)
	}
}
