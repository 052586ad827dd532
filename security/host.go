package security

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// everyHost is the host of ACLs that hold wherever a client connects from.
const everyHost = "*"

// hostRange is the host of an ACL, parsed: an address or, since Kafka 4.4 (KIP-1276), a range such as 10.0.0.0/8.
type hostRange struct {
	addresses netip.Prefix // the zero value has none
	zone      string       // of a link-local address, if the ACL names one
}

// contains tells whether a client's address is meant. Addresses are compared by value. Not as Kafka: there an ACL for ::1 matches
// nobody, because Kafka compares texts and writes that address as 0:0:0:0:0:0:0:1.
func (h hostRange) contains(client netip.Addr) bool {
	return h.addresses.Contains(client.WithZone("")) && (h.zone == "" || h.zone == client.Zone())
}

// HostCanMatch reports whether the host of an ACL can apply to any client. The address of an IPv4 client is never in IPv6 form.
func HostCanMatch(text string) bool {
	host, _ := parseHost(text)
	return text == everyHost || (host.addresses.IsValid() && !host.addresses.Addr().Is4In6())
}

// parseHost parses the host of an ACL that is not everyHost. Kafka accepts any text without a slash; one that is no address matches
// nobody. For a malformed range it also returns what is wrong, in Kafka's words.
func parseHost(text string) (host hostRange, problem string) {
	if !strings.Contains(text, "/") {
		addr, err := netip.ParseAddr(text)
		if err != nil {
			return hostRange{}, ""
		}
		return hostRange{netip.PrefixFrom(addr.WithZone(""), addr.BitLen()), addr.Zone()}, ""
	}
	if strings.Contains(text, ":") {
		host.addresses, problem = parseRange6(text)
	} else {
		host.addresses, problem = parseRange4(text)
	}
	return host, problem
}

// parseRange4 reads a range of IPv4 addresses. Leading zeros are decimal digits, as in Kafka.
func parseRange4(text string) (netip.Prefix, string) {
	address, length, _ := strings.Cut(text, "/")
	parts := append(strings.Split(address, "."), length)
	var numbers [5]int
	if len(parts) != len(numbers) {
		return netip.Prefix{}, fmt.Sprintf("Could not parse [%s]", text)
	}
	for i, part := range parts {
		longest := 3
		if i == 4 {
			longest = 2
		}
		n, err := strconv.ParseUint(part, 10, 16)
		if err != nil || len(part) > longest {
			return netip.Prefix{}, fmt.Sprintf("Could not parse [%s]", text)
		}
		numbers[i] = int(n)
	}
	for i, n := range numbers {
		if limit := [5]int{255, 255, 255, 255, 32}[i]; n > limit {
			return netip.Prefix{}, fmt.Sprintf("Value [%d] not in range [0,%d]", n, limit)
		}
	}
	addr := netip.AddrFrom4([4]byte{byte(numbers[0]), byte(numbers[1]), byte(numbers[2]), byte(numbers[3])})
	return netip.PrefixFrom(addr, numbers[4]).Masked(), ""
}

// parseRange6 reads a range of IPv6 addresses.
func parseRange6(text string) (netip.Prefix, string) {
	address, length, _ := strings.Cut(text, "/")
	bits, err := strconv.Atoi(length)
	if err != nil {
		return netip.Prefix{}, fmt.Sprintf("Could not parse [%s] - invalid prefix length", text)
	}
	if bits < 0 || bits > 128 {
		return netip.Prefix{}, fmt.Sprintf("Could not parse [%s] - prefix length must be between 0 and 128", text)
	}
	addr, err := netip.ParseAddr(address)
	if err != nil {
		return netip.Prefix{}, fmt.Sprintf("Could not parse [%s]", address)
	}
	if addr.Is4() || addr.Is4In6() {
		return netip.Prefix{}, fmt.Sprintf("Could not parse [%s] - not an IPv6 address", address)
	}
	return netip.PrefixFrom(addr.WithZone(""), bits).Masked(), ""
}
