package op

import "bytes"

// Space is a name space. A key, a lock and a sequence may have the same name.
type Space byte

// These numbers are stored on disk and must not change.
const (
	SpaceKey    Space = 1 // strings and the heads of collections
	SpaceLock   Space = 2 // locks
	SpaceSeq    Space = 3 // sequences
	SpaceIdem   Space = 4 // expiring records without history: results of SEQNEXT ... IDEM, receipts, and barriers of locks
	SpaceTxn    Space = 5 // primary keys of interactive transactions (TxnPrimary); they hold no values
	SpaceHold   Space = 6 // holders of locks that have many; Key is the lock, Sub the owner
	SpacePage   Space = 7 // pages of collections; Key is the collection, Sub the generation and page number
	SpaceLease  Space = 8 // leases; Key is the decimal LeaseID
	SpaceAttach Space = 9 // attachments; Key is that of the lease, Sub the attached name
)

// DataSpaces lists the name spaces that hold values, in storage order.
var DataSpaces = [...]Space{SpaceKey, SpaceLock, SpaceSeq, SpaceIdem, SpaceHold, SpacePage, SpaceLease, SpaceAttach}

// Slots is the number of hash slots, as in Redis Cluster.
const Slots = 16384

// Name is a key together with its name space. Key alone determines the slot, and so the partition.
// Sub distinguishes the idempotency keys of one sequence, the holders of one lock or the pages of
// one collection, and is empty otherwise.
type Name struct {
	Space Space
	Key   []byte
	Sub   []byte
}

// Key, Lock and Seq return the Name in the respective name space.
func Key(name []byte) Name  { return Name{Space: SpaceKey, Key: name} }
func Lock(name []byte) Name { return Name{Space: SpaceLock, Key: name} }
func Seq(name []byte) Name  { return Name{Space: SpaceSeq, Key: name} }

// Holder returns the Name of an owner's holder record for a lock.
func Holder(lock, owner []byte) Name { return Name{Space: SpaceHold, Key: lock, Sub: owner} }

// barrierPrefix separates the barriers of a lock from the idempotency keys of a sequence with its name.
const barrierPrefix = "\x00\xffbarrier\x00"

// Barrier returns the Name of an owner's barrier for a lock.
func Barrier(lock, owner []byte) Name {
	return Name{Space: SpaceIdem, Key: lock, Sub: append([]byte(barrierPrefix), owner...)}
}

// IsBarrier reports whether n is the Name of a barrier.
func (n Name) IsBarrier() bool {
	return n.Space == SpaceIdem && bytes.HasPrefix(n.Sub, []byte(barrierPrefix))
}

// Slot returns the hash slot of n.Key.
func (n Name) Slot() uint16 { return Slot(n.Key) }

// Clone returns a copy that shares no memory with n.
func (n Name) Clone() Name { return Name{n.Space, bytes.Clone(n.Key), bytes.Clone(n.Sub)} }

// Equal reports whether n and m are the same name.
func (n Name) Equal(m Name) bool {
	return n.Space == m.Space && bytes.Equal(n.Key, m.Key) && bytes.Equal(n.Sub, m.Sub)
}

// Slot returns the CRC16 (XMODEM) of the name, or of its hash tag, modulo Slots. See "Hash tags" in
// the Redis Cluster specification. The prefix of a database does not count.
func Slot(name []byte) uint16 {
	name = ClientName(name)
	if i := bytes.IndexByte(name, '{'); i >= 0 {
		if j := bytes.IndexByte(name[i+1:], '}'); j > 0 {
			name = name[i+1 : i+1+j]
		}
	}
	var crc uint16
	for ; len(name) >= 4; name = name[4:] {
		crc = crc16[3][byte(crc>>8)^name[0]] ^ crc16[2][byte(crc)^name[1]] ^ crc16[1][name[2]] ^ crc16[0][name[3]]
	}
	for _, c := range name {
		crc = crc<<8 ^ crc16[0][byte(crc>>8)^c]
	}
	return crc % Slots
}

// crc16[n][b] is the CRC of the byte b followed by n zero bytes.
var crc16 = func() (t [4][256]uint16) {
	for i := range t[0] {
		crc := uint16(i) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ 0x1021
			} else {
				crc <<= 1
			}
		}
		t[0][i] = crc
	}
	for n := 1; n < len(t); n++ {
		for i, crc := range t[n-1] {
			t[n][i] = crc<<8 ^ t[0][crc>>8]
		}
	}
	return t
}()

// Position is a point in the key space, which is ordered by slot and then by name. Partitions are
// ranges of positions. The zero Position is the start of the key space as a lower bound, and
// unbounded as an upper bound.
type Position struct {
	Slot uint16
	Name []byte
}
