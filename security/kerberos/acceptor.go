package kerberos

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jcmturner/gokrb5/v8/iana/chksumtype"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/streambus/streambus/internal/system/env"
)

// AcceptorOptions configure an Acceptor. All are required.
type AcceptorOptions struct {
	Principal Name
	Keytab    string // path
	ClockSkew time.Duration
	Replays   *ReplayCache
	FS        env.FS
	Logger    *slog.Logger
}

// Acceptor verifies the tickets for one service principal. It is safe for concurrent use.
type Acceptor struct {
	o AcceptorOptions

	mu         sync.Mutex
	table      *keytab.Keytab        // the last one that could be read
	current    []types.EncryptionKey // of the principal, in table
	rechecked  time.Time
	unreadable bool
}

// NewAcceptor fails unless the keytab has an AES key for the principal.
func NewAcceptor(o AcceptorOptions) (*Acceptor, error) {
	a := &Acceptor{o: o}
	if _, err := a.keys(); err != nil {
		return nil, err
	}
	return a, nil
}

// recheckInterval is how often the keytab is read for the sake of established sessions.
const recheckInterval = time.Second

// hasKey reports whether a key is still in the keytab.
func (a *Acceptor) hasKey(now time.Time, key types.EncryptionKey) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.Sub(a.rechecked).Abs() >= recheckInterval {
		a.rechecked = now
		a.current, _ = a.readKeysLocked() // after an error, no key is left
	}
	return slices.ContainsFunc(a.current, func(k types.EncryptionKey) bool { return bytes.Equal(k.KeyValue, key.KeyValue) })
}

// keys reads the keytab, so that a rotated key counts at once.
func (a *Acceptor) keys() (_ []types.EncryptionKey, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.current, err = a.readKeysLocked()
	return a.current, err
}

// readKeysLocked returns the previous keys while the file is missing or half written.
func (a *Acceptor) readKeysLocked() ([]types.EncryptionKey, error) {
	var table *keytab.Keytab
	data, err := a.o.FS.ReadFile(a.o.Keytab)
	if err == nil {
		table, err = parseKeytab(data)
	}
	switch {
	case err == nil:
		a.table = table
	case a.table == nil:
		return nil, fmt.Errorf("keytab %s: %w", a.o.Keytab, err)
	case !a.unreadable:
		a.o.Logger.Warn("cannot reload keytab, keeping the previous keys", "file", a.o.Keytab, "error", err)
	}
	a.unreadable = err != nil
	keys, err := keysOf(a.table, a.o.Principal)
	if err != nil {
		return nil, fmt.Errorf("keytab %s: %w", a.o.Keytab, err)
	}
	return keys, nil
}

// decryptTicket tries every key of the ticket's type: key version numbers in keytabs from Active Directory are often wrong.
func (a *Acceptor) decryptTicket(t *messages.Ticket) (used types.EncryptionKey, err error) {
	// Active Directory echoes the service name in the case that the client used.
	if service := (Name{t.SName.NameString, t.Realm}); !strings.EqualFold(service.String(), a.o.Principal.String()) {
		return used, fmt.Errorf("the ticket is for %.200q, not for %s", service.String(), a.o.Principal)
	}
	if err := checkEncryptionType("the ticket", t.EncPart.EType); err != nil {
		return used, err
	}
	keys, err := a.keys()
	if err != nil {
		return used, err
	}
	for _, key := range keys {
		if key.KeyType == t.EncPart.EType && t.Decrypt(key) == nil {
			return key, nil
		}
	}
	return used, fmt.Errorf("no key in keytab %s decrypts the ticket (key version %d, encryption type %d)", a.o.Keytab, t.EncPart.KVNO, t.EncPart.EType)
}

// verify checks a request whose ticket is decrypted (RFC 4120, section 3.2.3), and decrypts its authenticator.
func (a *Acceptor) verify(now time.Time, req *messages.APReq) error {
	ticket := &req.Ticket.DecryptedEncPart
	start := ticket.StartTime
	if start.IsZero() {
		start = ticket.AuthTime
	}
	switch {
	case ticket.Flags.At(flags.Invalid) != 0:
		return errors.New("the ticket is marked invalid")
	case len(ticket.Transited.Contents) > 0 && ticket.Flags.At(flags.TransitedPolicyChecked) == 0: // RFC 4120, section 2.7
		return errors.New("the ticket has passed through other realms, and the KDC has not checked that path")
	case start.Sub(now) > a.o.ClockSkew:
		return fmt.Errorf("the ticket is not valid before %s", start.Format(time.RFC3339))
	case now.Sub(ticket.EndTime) >= a.o.ClockSkew:
		return fmt.Errorf("the ticket expired at %s", ticket.EndTime.Format(time.RFC3339))
	}
	if err := checkEncryptionType("the session key", ticket.Key.KeyType); err != nil {
		return err
	}
	if req.DecryptAuthenticator(ticket.Key) != nil {
		return errors.New("the ticket's session key does not decrypt the authenticator")
	}
	auth := &req.Authenticator
	client := Name{ticket.CName.NameString, ticket.CRealm}
	created := auth.CTime.Add(time.Duration(auth.Cusec) * time.Microsecond)
	switch {
	case !client.equal(Name{auth.CName.NameString, auth.CRealm}):
		return errors.New("the authenticator and the ticket name different clients")
	case auth.Cksum.CksumType != chksumtype.GSSAPI:
		return errors.New("the authenticator has no GSSAPI checksum")
	case now.Sub(created).Abs() > a.o.ClockSkew:
		return fmt.Errorf("clock skew too great: the clocks of client and broker differ by more than %v", a.o.ClockSkew)
	case !a.o.Replays.add(now, client.String(), req.EncryptedAuthenticator.Cipher, created.Add(a.o.ClockSkew)):
		return errReplay
	}
	return nil
}
