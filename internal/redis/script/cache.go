package script

import (
	"cmp"
	"container/list"
	"context"
	"sync"

	"golang.org/x/time/rate"

	"kahuna/internal/redis/resp"
)

// Store shares the source of scripts between nodes.
type Store interface {
	// Save stores a script and evicts old ones if there are too many.
	Save(ctx context.Context, sha, body string) error
	// Pin stores a script that Save does not evict. If too many are pinned, it evicts the least recently used.
	Pin(ctx context.Context, sha, body string) error
	// Use records that a script is about to run. It rarely blocks.
	Use(ctx context.Context, sha string)
	// Load returns a script that any node has saved.
	Load(ctx context.Context, sha string) (body string, found bool, err error)
	// Flush removes all scripts.
	Flush(ctx context.Context) error
	// Generation increases whenever this node learns of a Flush on any node. It does not block.
	Generation() uint64
}

const maxCachedScripts = 10_000

// Cache holds the scripts compiled on this node and falls back to a Store for the others. It evicts
// the least recently used. It is safe for concurrent use and never blocks while holding mu.
type Cache struct {
	engine *Engine
	store  Store
	// saving is held during a save of EVAL. All saves change one index, so concurrent ones would only repeat
	// each other's work while their clients wait.
	saving sync.Mutex

	mu         sync.Mutex
	bySHA      map[string]*list.Element // of *Script
	used       list.List                // most recently used first
	bytes      int
	generation uint64
	saves      *rate.Limiter // for the saves of EVAL
	maxBytes   int
}

// ErrNoScript is the reply to EVALSHA for an unknown script.
const ErrNoScript = resp.Error("NOSCRIPT No matching script. Please use EVAL.")

// NewCache returns a Cache that holds up to maxBytes of compiled scripts (16 MiB if zero).
func NewCache(engine *Engine, store Store, maxBytes int) *Cache {
	return &Cache{
		engine:   engine,
		store:    store,
		bySHA:    map[string]*list.Element{},
		maxBytes: cmp.Or(maxBytes, 16<<20),
		saves:    rate.NewLimiter(savesPerSecond, savesPerSecond),
	}
}

// Size returns the number of cached scripts and their total size.
func (c *Cache) Size() (scripts, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.used.Len(), c.bytes
}

// SaveDuring records a use of s and calls run. It concurrently saves s to the store, unless s is already
// saved, another save is running, or the rate limit is exceeded. If s stays unsaved, the next call tries again.
func (c *Cache) SaveDuring(ctx context.Context, s *Script, run func() error) error {
	c.store.Use(ctx, s.SHA)
	if s.saved.Load() || !c.saving.TryLock() {
		return run()
	}
	if !c.saves.AllowN(c.engine.now(), 1) || s.saved.Swap(true) {
		c.saving.Unlock()
		return run()
	}
	var save sync.WaitGroup
	defer save.Wait()
	save.Go(func() {
		defer c.saving.Unlock()
		if c.store.Save(ctx, s.SHA, s.Body) != nil {
			s.saved.Store(false)
		}
	})
	return run()
}

// savesPerSecond limits the store writes that EVAL causes, because some clients build a new script
// for every call. EVALSHA on another node does not find an unsaved script, and the client then
// falls back to EVAL.
const savesPerSecond = 20

// Get returns the script if it is cached on this node, or nil.
func (c *Cache) Get(sha string) *Script {
	generation := c.store.Generation()
	c.mu.Lock()
	defer c.mu.Unlock()
	if generation > c.generation { // another node ran SCRIPT FLUSH
		c.generation = generation
		c.drop()
	}
	e := c.bySHA[sha]
	if e == nil {
		return nil
	}
	c.used.MoveToFront(e)
	return e.Value.(*Script)
}

func (c *Cache) drop() {
	c.bySHA, c.bytes = map[string]*list.Element{}, 0
	c.used.Init()
}

// add compiles and caches a script. If another goroutine was faster, it returns the script of that one.
func (c *Cache) add(body string) (*Script, error) {
	s, err := c.engine.Compile(body)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e, found := c.bySHA[s.SHA]; found {
		return e.Value.(*Script), nil
	}
	c.bySHA[s.SHA] = c.used.PushFront(s)
	c.bytes += s.Size()
	for c.bytes > c.maxBytes && c.used.Len() > 1 || c.used.Len() > maxCachedScripts {
		old := c.used.Remove(c.used.Back()).(*Script)
		delete(c.bySHA, old.SHA)
		c.bytes -= old.Size()
	}
	return s, nil
}

// Compile returns the cached script for body, compiling it if necessary.
func (c *Cache) Compile(body string) (*Script, error) {
	if s := c.Get(SHA(body)); s != nil {
		return s, nil
	}
	return c.add(body)
}

// Find returns a script from this node or from the store, or ErrNoScript.
func (c *Cache) Find(ctx context.Context, sha string) (*Script, error) {
	if s := c.Get(sha); s != nil {
		return s, nil
	}
	body, found, err := c.store.Load(ctx, sha)
	switch {
	case err != nil:
		return nil, err
	case !found || SHA(body) != sha:
		return nil, ErrNoScript
	}
	s, err := c.add(body)
	if err != nil {
		return nil, err
	}
	s.saved.Store(true)
	return s, nil
}

// Saved reports whether a script is cached on this node and needs no save to the store.
func (c *Cache) Saved(sha string) bool {
	s := c.Get(sha)
	return s != nil && s.saved.Load()
}

// Load compiles a script and pins it in the store.
func (c *Cache) Load(ctx context.Context, body string) (*Script, error) {
	s, err := c.Compile(body)
	if err != nil {
		return nil, err
	}
	if err := c.store.Pin(ctx, s.SHA, body); err != nil {
		return nil, err
	}
	s.saved.Store(true)
	return s, nil
}

// Exists reports whether this node or the store has the script.
func (c *Cache) Exists(ctx context.Context, sha string) (bool, error) {
	if c.Get(sha) != nil {
		return true, nil
	}
	_, found, err := c.store.Load(ctx, sha)
	return found, err
}

// Flush removes all scripts from the store and from this node.
func (c *Cache) Flush(ctx context.Context) error {
	if err := c.store.Flush(ctx); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drop()
	return nil
}
