package main

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

const leaseCount = 6

var filler = bytes.Repeat([]byte("abcdefgh"), 1<<18)

// generator fills messages from their descriptors. Values come from small sets, so that requests meet each other's keys,
// leases and users.
type generator struct {
	*rand.Rand
	// One value in this many is a boundary value. Most of those fail validation, so large requests need a high number.
	oddness int
	// An optional field is set once in this many times. Each generator draws its own rates, which makes combinations
	// frequent that equal rates would rarely give (swarm testing).
	rates     map[protoreflect.FullName]int
	plainness int // One option in this many is in use at all; many of them exclude each other.
	keyCount  int
	bytesLeft int // for the large values of the current request
}

func (g *generator) fork() *generator {
	return &generator{Rand: rand.New(rand.NewPCG(g.Uint64(), 0)), oddness: pick(g, 6, 40, 40, 1000),
		rates: map[protoreflect.FullName]int{}, plainness: pick(g, 1, 1, 3), keyCount: pick(g, 4, 4, 40, 3000)}
}

func pick[T any](g *generator, values ...T) T { return values[g.IntN(len(values))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// delay spreads over the orders of magnitude between an event-loop iteration and a slow request.
func (g *generator) delay() time.Duration {
	return time.Duration(g.IntN(pick(g, 100, 1000, 10000, 100000))) * time.Microsecond
}

func (g *generator) wants(field protoreflect.FieldDescriptor) bool {
	if g.rates[field.FullName()] == 0 {
		g.rates[field.FullName()] = 1000
		if field.ContainingOneof() != nil || field.Kind() == protoreflect.BytesKind || g.oneIn(g.plainness) {
			g.rates[field.FullName()] = pick(g, 1, 2, 4, 1000)
		}
	}
	return g.oneIn(g.rates[field.FullName()])
}

func (g *generator) boundary() int64 {
	return pick[int64](g, 0, 0, 128, 1<<31, 1<<32, 9e9, math.MinInt64) + g.Int64N(3) - 1
}

// large returns about one of these numbers of bytes.
func (g *generator) large(sizes ...int) []byte {
	size := min(pick(g, sizes...)-pick(g, -1, 0, g.IntN(64)), g.bytesLeft)
	g.bytesLeft -= size
	return filler[:size]
}

func (g *generator) bytes(field protoreflect.FieldDescriptor, name, message string, isOdd bool) []byte {
	switch {
	case name == "value" && (isOdd || plan.IsHeavy && g.oneIn(10)):
		return g.large(1<<10, 4<<10, 16<<10, 32<<10, 64<<10, pick(g, 256<<10, 1536<<10, 2<<20))
	case isOdd && g.oneIn(4):
		return g.large(256, 4<<10, 32<<10, 64<<10)
	case isOdd:
		return []byte(pick(g, "", "\x00", "\x00\x00", "\xff", "\xff\xff", "/", "k/\x00", "%s%n\"\n", "__etcdc_rules/x"))
	case (name == "value" || name == "range_end") && !g.wants(field):
		return nil
	case name == "value":
		return filler[:g.IntN(200)]
	case name == "range_end" && (message != "DeleteRangeRequest" || g.oneIn(20)): // or the store would be mostly empty
		return []byte(pick(g, "\x00", "k0", "k0", "k/2"))
	case name == "range_end":
		return nil
	case name == "name":
		return []byte("k/lock")
	case message == "UnlockRequest" || message == "LeaderKey":
		return fmt.Append(nil, "k/lock/", g.IntN(leaseCount))
	case message == "Permission" || message == "AuthRoleRevokePermissionRequest":
		return []byte("k/")
	}
	return fmt.Append(nil, "k/", g.IntN(g.keyCount))
}

// text never names the users root and app, or the role app, which the sessions depend on.
func (g *generator) text(name, message string, isOdd bool) string {
	switch {
	case name == "peerurls" && isOdd:
		return pick(g, "", plan.PeerURLs[0]+"/path", " "+plan.PeerURLs[0])
	case name == "peerurls":
		return pick(g, plan.PeerURLs...)
	case isOdd:
		return pick(g, "", "é\u2028\"\\\n", "%s%n", "a\x00b", "-1.0", "99999999999999999999.1", string(g.large(72, 256, 32<<10)))
	case name == "password":
		return password
	case name == "version":
		return pick(g, "3.5", "3.6", "3.6.0", "3.7")
	case name == "role" || strings.HasPrefix(message, "AuthRole"):
		return pick(g, "r1", "r2")
	case name == "name" || name == "user":
		return pick(g, "u1", "u2")
	}
	return ""
}

func (g *generator) number(field protoreflect.FieldDescriptor, name, message string, isOdd bool) int64 {
	switch {
	case isOdd:
		return g.boundary()
	case name == "ttl":
		return pick[int64](g, 1, 5, 60)
	case name != "id" && message != "CompactionRequest" && !g.wants(field):
		return 0
	case strings.Contains(name, "rev"):
		return known().revision + pick[int64](g, 1, -1, -1)*g.Int64N(pick[int64](g, 5, 100, 2000))
	}
	return g.Int64N(leaseCount)
}

func (g *generator) value(field protoreflect.FieldDescriptor, depth int) any {
	name, message, isOdd := strings.ToLower(string(field.Name())), string(field.Parent().Name()), g.oneIn(g.oddness)
	switch field.Kind() {
	case protoreflect.BoolKind:
		return name == "islearner" || g.wants(field) // Voters that never start would cost the quorum.
	case protoreflect.EnumKind:
		if isOdd {
			return protoreflect.EnumNumber(g.boundary())
		}
		if !g.wants(field) {
			return protoreflect.EnumNumber(0)
		}
		return protoreflect.EnumNumber(g.IntN(field.Enum().Values().Len()))
	case protoreflect.Uint64Kind: // a member ID
		ids := known().voters
		if strings.HasPrefix(message, "Member") {
			ids = known().learners
		}
		if isOdd || len(ids) == 0 {
			return uint64(g.boundary())
		}
		return pick(g, ids...)
	case protoreflect.Uint32Kind:
		return uint32(g.number(field, name, message, isOdd))
	case protoreflect.Int64Kind:
		return g.number(field, name, message, isOdd)
	case protoreflect.StringKind:
		return g.text(name, message, isOdd)
	case protoreflect.BytesKind:
		return g.bytes(field, name, message, isOdd)
	case protoreflect.MessageKind:
		return g.message(field.Message(), depth+1)
	}
	panic(fmt.Sprint("no values for ", field.FullName()))
}

// choose returns the field of a oneof to set.
func (g *generator) choose(fields protoreflect.FieldDescriptors) protoreflect.FieldDescriptor {
	for range 20 {
		if field := fields.Get(g.IntN(fields.Len())); g.wants(field) {
			return field
		}
	}
	return fields.Get(0)
}

func (g *generator) message(descriptor protoreflect.MessageDescriptor, depth int) *dynamicpb.Message {
	message := dynamicpb.NewMessage(descriptor)
	for i := range descriptor.Fields().Len() {
		field := descriptor.Fields().Get(i)
		if oneof := field.ContainingOneof(); oneof != nil {
			if field != oneof.Fields().Get(0) {
				continue
			}
			field = g.choose(oneof.Fields())
		}
		if field.IsList() {
			length := pick(g, 0, 1, 1, 2, 4) >> (depth / 2)
			if depth == 0 && g.oneIn(50) {
				length = pick(g, 33, 128, 129)
			}
			for range length {
				message.Mutable(field).List().Append(protoreflect.ValueOf(g.value(field, depth)))
			}
		} else if field.Message() == nil || !g.oneIn(2*g.oddness) {
			message.Set(field, protoreflect.ValueOf(g.value(field, depth)))
		}
	}
	return message
}

func (g *generator) request(m *method) *dynamicpb.Message {
	g.bytesLeft = len(filler)
	return g.message(m.descriptor, 0)
}
