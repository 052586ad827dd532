package main

import (
	"encoding/binary"
	"errors"
	"slices"
	"strconv"
	"time"
)

// interval is in nanoseconds of the wall clock, which the capture and the traces share.
type interval struct{ from, to int64 }

func (i interval) length() time.Duration { return time.Duration(i.to - i.from) }

// The sizes of headers in a pcap file of the loopback interface.
const (
	fileHeaderBytes   = 24
	packetHeaderBytes = 16
	ethernetBytes     = 14
	minIPBytes        = 20
	minTCPBytes       = 20
)

// produceRequests returns the time from each Produce request to its response. It recognizes a request only at the start of a TCP segment,
// which is where clients put it unless the socket is full.
func produceRequests(capture []byte, brokerPorts []string) (requests []interval, _ error) {
	if len(capture) < fileHeaderBytes {
		return nil, errors.New("the capture is empty")
	}
	type key struct {
		clientPort, brokerPort uint16
		correlationID          uint32
	}
	arrived := map[key]int64{}
	native, big := binary.NativeEndian, binary.BigEndian
	for rest := capture[fileHeaderBytes:]; len(rest) > 0; {
		if len(rest) < packetHeaderBytes || len(rest) < packetHeaderBytes+int(native.Uint32(rest[8:])) {
			return nil, errors.New("the capture is truncated")
		}
		at := int64(native.Uint32(rest))*1e9 + int64(native.Uint32(rest[4:]))
		packet := rest[packetHeaderBytes:][:native.Uint32(rest[8:])]
		rest = rest[packetHeaderBytes+len(packet):]
		if len(packet) < ethernetBytes+minIPBytes+minTCPBytes || packet[ethernetBytes]>>4 != 4 {
			continue
		}
		tcp := packet[ethernetBytes+int(packet[ethernetBytes]&15)*4:]
		source, destination, payload := big.Uint16(tcp), big.Uint16(tcp[2:]), tcp[int(tcp[12]>>4)*4:]
		if slices.Contains(brokerPorts, strconv.Itoa(int(destination))) {
			if len(payload) >= 12 && big.Uint16(payload[4:]) == 0 && big.Uint16(payload[6:]) >= 3 && big.Uint16(payload[6:]) < 32 {
				arrived[key{source, destination, big.Uint32(payload[8:])}] = at
			}
			continue
		}
		for ; len(payload) >= 8; payload = payload[min(4+int(big.Uint32(payload)), len(payload)):] {
			k := key{destination, source, big.Uint32(payload[4:])}
			if from, pending := arrived[k]; pending {
				requests = append(requests, interval{from, at})
				delete(arrived, k)
			}
		}
	}
	return requests, nil
}
