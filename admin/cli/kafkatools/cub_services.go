package kafkatools

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/system/env"
)

// parseServiceReady reads "sr-ready HOST PORT TIMEOUT" and "zk-ready CONNECT_STRING TIMEOUT".
func parseServiceReady(r *optionReader) job {
	operands := r.given.operands
	number := func(text string, bits int) uint64 {
		n, err := strconv.ParseUint(text, 10, bits)
		if err != nil {
			r.fail(usagef("invalid int value: '%s'", text))
		}
		return n
	}
	timeout := time.Duration(max(number(operands[len(operands)-1], 31), 1)) * time.Second
	if strings.TrimSpace(operands[0]) == "" {
		r.fail(usageError("the host is empty"))
	}
	if r.given.has("zk-ready") {
		servers, _, _ := strings.Cut(operands[0], "/") // without the chroot
		return job{run: func(s *session) error {
			if err := awaitService(s.ctx, timeout, func(ctx context.Context) error { return probeEnsemble(ctx, splitList(servers)) }); err != nil {
				return terse("ZooKeeper at %s is not ready: %s. StreamBus does not need ZooKeeper; remove this check if nothing else does.", servers, operations.Explain(err))
			}
			return nil
		}}
	}
	registry := url.URL{Scheme: "http", Host: net.JoinHostPort(operands[0], fmt.Sprint(number(operands[1], 16))), Path: "/config"}
	if r.given.has("secure") {
		registry.Scheme = "https"
	}
	if r.given.count("username", "password") > 0 {
		registry.User = url.UserPassword(r.text("username", ""), r.text("password", ""))
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: r.given.has("ignore-cert")}}}
	return job{run: func(s *session) error {
		if err := awaitService(s.ctx, timeout, func(ctx context.Context) error { return probeRegistry(ctx, client, registry.String()) }); err != nil {
			return terse("The schema registry at %s is not ready: %s", registry.Host, operations.Explain(err))
		}
		return nil
	}}
}

// awaitService repeats a probe until it succeeds. After the timeout it returns the last failure that the timeout did not cause.
func awaitService(ctx context.Context, timeout time.Duration, probe func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var cause error
	for {
		err := probe(ctx)
		if err == nil {
			return nil
		}
		if cause == nil || ctx.Err() == nil {
			cause = err
		}
		if !env.Sleep(ctx, env.System().Clock, 500*time.Millisecond) {
			return cause
		}
	}
}

func probeRegistry(ctx context.Context, client *http.Client, address string) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return errors.New("invalid host") // err has the password
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("GET /config returned %s", resp.Status)
	}
	var config struct{ CompatibilityLevel string }
	if json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&config) != nil || config.CompatibilityLevel == "" {
		return errors.New("GET /config returned no compatibilityLevel")
	}
	return nil
}

// probeEnsemble succeeds if any server grants a session, which it does only as part of a quorum.
func probeEnsemble(ctx context.Context, servers []string) error {
	err := errors.New("no server is given")
	for _, server := range servers {
		if _, _, invalid := net.SplitHostPort(server); invalid != nil {
			server = net.JoinHostPort(strings.Trim(server, "[]"), "2181")
		}
		if err = probeZooKeeper(ctx, server); err == nil {
			break
		}
	}
	return err
}

func probeZooKeeper(ctx context.Context, server string) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", server)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	connect := struct {
		Size, ProtocolVersion int32
		LastZxid              int64
		TimeoutMs             int32
		SessionID             int64
		PasswordSize          int32
		Password              [16]byte
	}{Size: 44, TimeoutMs: 5000, PasswordSize: 16}
	if err := binary.Write(conn, binary.BigEndian, connect); err != nil {
		return err
	}
	var granted struct {
		Size, ProtocolVersion, TimeoutMs int32
		SessionID                        int64
	}
	if err := binary.Read(conn, binary.BigEndian, &granted); err != nil {
		return fmt.Errorf("no response to the session request: %w", err)
	}
	if granted.ProtocolVersion != 0 || granted.TimeoutMs <= 0 || granted.SessionID == 0 {
		return errors.New("the server granted no session")
	}
	const closeSession = -11
	_ = binary.Write(conn, binary.BigEndian, []int32{8, 1, closeSession}) // if this fails, the session expires
	return nil
}
