package security

import (
	"fmt"
	"net/netip"
	"strings"
)

// Client is somebody who has logged in, and the address of the machine that he or she uses: rules may depend on both.
type Client struct {
	Principal Principal
	Address   netip.Addr
}

// String returns the form that ParseClient reads, such as "User:alice 10.0.0.7".
func (c Client) String() string { return c.Principal.String() + " " + c.Address.String() }

// ParseClient reads a principal and an address. The name of the principal may have blanks.
func ParseClient(text string) (Client, error) {
	at := strings.LastIndexByte(text, ' ')
	if at < 0 {
		return Client{}, fmt.Errorf("%q is not a principal and an address", text)
	}
	principal, err := ParsePrincipal(text[:at])
	if err != nil {
		return Client{}, err
	}
	address, err := netip.ParseAddr(text[at+1:])
	return Client{principal, address.Unmap()}, err
}
