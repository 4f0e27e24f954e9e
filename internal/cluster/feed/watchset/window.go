package watchset

const (
	windowMin = 2
	windowMax = 1024
	// poolBytesPerRead limits the window on a node with little memory.
	poolBytesPerRead = 1 << 20
)

// window limits how many watches of a set read a backlog at a time. A client that reconnects adds all its watches
// at once, and each may have a page of megabytes, whose size is unknown until it has been read.
//
// The window doubles with each round of small pages, and shrinks until pages of the recent size fit into heldBytesMax.
type window struct {
	size, sizeMax int
	used          int
	pageBytes     int // The size of the largest recent page.
}

// newWindow returns the window for a node whose clients share poolBytes.
func newWindow(poolBytes int64) window {
	sizeMax := int(min(poolBytes/poolBytesPerRead, windowMax))
	return window{size: max(windowMin, sizeMax/16), sizeMax: sizeMax}
}

func (w *window) full() bool { return w.used >= w.size }

// observe adapts the window to a page that one of its reads has returned.
func (w *window) observe(bytes int) {
	w.pageBytes = max(bytes, w.pageBytes-w.pageBytes/8)
	w.size = max(windowMin, min(w.size+1, w.sizeMax, heldBytesMax/w.pageBytes))
}
