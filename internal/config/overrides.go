package config

import (
	"net/netip"
	"strconv"
	"strings"
)

// MaxConnectionsFrom is how many connections there may be at a time from one address.
func (c *Config) MaxConnectionsFrom(address string) int {
	overrides, _ := parseOverrides(c.String("max.connections.per.ip.overrides"))
	if ip, err := netip.ParseAddr(address); err == nil {
		if most, ok := overrides[ip.Unmap()]; ok {
			return most
		}
	}
	return c.Int("max.connections.per.ip")
}

// parseOverrides reads IP:number pairs. A later pair of an address replaces an earlier one.
func parseOverrides(text string) (overrides map[netip.Addr]int, ok bool) {
	if text == "" {
		return nil, true
	}
	overrides = map[netip.Addr]int{}
	for _, pair := range splitPairs(text) {
		i := strings.LastIndexByte(pair, ':')
		if i < 0 {
			return nil, false
		}
		ip, err := netip.ParseAddr(strings.Trim(strings.TrimSpace(pair[:i]), "[]"))
		most, err2 := strconv.ParseInt(strings.TrimSpace(pair[i+1:]), 10, 32)
		if err != nil || err2 != nil {
			return nil, false
		}
		overrides[ip.Unmap()] = int(max(most, 0))
	}
	return overrides, true
}
