package workload

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
)

// pairsPerWorker is how many pairs of keys a worker of the transaction workloads writes in turn.
const pairsPerWorker = 16

// lowSlots and highSlots bound the slots of the two keys of a pair: in the first and in the last
// quarter of all slots, so that ranges of equal size put them into different partitions.
const (
	slots     = 16384
	lowSlots  = slots / 4
	highSlots = slots - slots/4
)

// KeysMax is the largest number of keys. Their numbers have keyDigits digits, so that key order is
// numeric order.
const (
	KeysMax   = 100_000_000
	keyDigits = 8
)

// keySpace is a set of numbered keys. They are formatted on demand, because millions of stored keys
// would load the generator's garbage collector.
type keySpace struct {
	prefix string
	count  int
}

// dataKeys are the keys of Set and Get.
func dataKeys(n int) keySpace { return keySpace{"key:", n} }

// key returns key number n, and reuses buf for it.
func (k keySpace) key(buf []byte, n int) []byte {
	var digits [keyDigits]byte
	for at := keyDigits - 1; at >= 0; at-- {
		digits[at] = byte('0' + n%10)
		n /= 10
	}
	return append(append(buf[:0], k.prefix...), digits[:]...)
}

// random returns a uniformly chosen key, and reuses buf for it.
func (k keySpace) random(buf []byte, rng *rand.Rand) []byte { return k.key(buf, rng.IntN(k.count)) }

// texts returns all keys.
func (k keySpace) texts() []string {
	out := make([]string, k.count)
	for n := range out {
		out[n] = string(k.key(nil, n))
	}
	return out
}

// newValue is a value of ValueBytes that begins with key and goes on with bytes that do not
// compress.
func newValue(rng *rand.Rand, key []byte) []byte {
	v := make([]byte, ValueBytes)
	fillValue(v, rng, key)
	return v
}

// fillValue overwrites v with key and random bytes.
func fillValue(v []byte, rng *rand.Rand, key []byte) {
	var word [8]byte
	for at := copy(v, key); at < len(v); at += len(word) {
		binary.LittleEndian.PutUint64(word[:], rng.Uint64())
		copy(v[at:], word[:])
	}
}

// newRand returns another sequence each time. If the rounds repeated their keys, a cache would serve a large store.
func newRand(worker int) *rand.Rand { return rand.New(rand.NewPCG(uint64(worker), rand.Uint64())) }

// pairs are the keys of a transaction worker: both of a pair with one hash tag, or in two slots far
// apart.
func pairs(kind Kind, worker int) [][2][]byte {
	out := make([][2][]byte, pairsPerWorker)
	for i := range out {
		if kind == TxnOneSlot {
			tag := fmt.Sprintf("txn:{%d.%d}", worker, i)
			out[i] = [2][]byte{[]byte(tag + "a"), []byte(tag + "b")}
			continue
		}
		name := fmt.Sprintf("txn2:%d.%d", worker, i)
		out[i] = [2][]byte{inSlots(name+"a", 0, lowSlots), inSlots(name+"b", highSlots, slots)}
	}
	return out
}

// inSlots is a key that begins with name and whose slot is at least low and below high.
func inSlots(name string, low, high uint16) []byte {
	for n := 0; ; n++ {
		key := fmt.Sprintf("%s:%d", name, n)
		if s := slot(key); s >= low && s < high {
			return []byte(key)
		}
	}
}

// slot is the Redis Cluster slot of a key: CRC16 (XMODEM) of it, or of its hash tag, modulo 16384.
func slot(key string) uint16 {
	if _, after, ok := strings.Cut(key, "{"); ok {
		if tag, _, ok := strings.Cut(after, "}"); ok && tag != "" {
			key = tag
		}
	}
	crc := uint16(0)
	for _, b := range []byte(key) {
		crc ^= uint16(b) << 8
		for range 8 {
			carry := crc&0x8000 != 0
			crc <<= 1
			if carry {
				crc ^= 0x1021
			}
		}
	}
	return crc % slots
}
