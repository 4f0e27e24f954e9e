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
	// Pin stores a script until the next Flush. It fails if too many are pinned.
	Pin(ctx context.Context, sha, body string) error
	// Load returns a script that any node has saved.
	Load(ctx context.Context, sha string) (body string, found bool, err error)
	// Flush removes all scripts.
	Flush(ctx context.Context) error
	// Generation increases whenever this node learns of a Flush on any node. It does not block.
	Generation() uint64
}

const maxCachedScripts = 10_000

// Cache holds the scripts compiled on this node and falls back to a Store for the others. It evicts
// the least recently used. It is safe for concurrent use and never blocks while holding its lock.
type Cache struct {
	engine *Engine
	store  Store // may be nil

	mu         sync.Mutex
	bySHA      map[string]*list.Element // of *cached
	used       list.List                // most recently used first
	bytes      int
	generation uint64
	saves      *rate.Limiter // for the saves of EVAL
	maxBytes   int
}

// ErrNoScript is the reply to EVALSHA for an unknown script.
const ErrNoScript = resp.Error("NOSCRIPT No matching script. Please use EVAL.")

// NewCache returns a Cache that holds up to maxBytes of compiled scripts (16 MiB if zero). If store
// is nil, scripts are known to this node only.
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

// SaveDuring calls run and concurrently saves s to the store, unless s is already saved or the rate
// limit is exceeded. If the save fails, the next call tries again.
func (c *Cache) SaveDuring(ctx context.Context, s *Script, run func() error) error {
	if !c.reserveSave(s.SHA) {
		return run()
	}
	var saving sync.WaitGroup
	defer saving.Wait()
	saving.Go(func() {
		if c.store.Save(ctx, s.SHA, s.Body) != nil {
			c.markUnsaved(s.SHA)
		}
	})
	return run()
}

type cached struct {
	script *Script
	saved  bool // the store has the script, or a save is in flight
}

// savesPerSecond limits the store writes that EVAL causes, because some clients build a new script
// for every call. EVALSHA on another node does not find an unsaved script, and the client then
// falls back to EVAL.
const savesPerSecond = 20

// Get returns the script if it is cached on this node, or nil.
func (c *Cache) Get(sha string) *Script {
	var generation uint64
	if c.store != nil {
		generation = c.store.Generation()
	}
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
	return e.Value.(*cached).script
}

func (c *Cache) drop() {
	c.bySHA, c.bytes = map[string]*list.Element{}, 0
	c.used.Init()
}

func (c *Cache) put(s *Script, saved bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.bySHA[s.SHA]; e != nil {
		e.Value.(*cached).saved = e.Value.(*cached).saved || saved
		return
	}
	c.bySHA[s.SHA] = c.used.PushFront(&cached{s, saved})
	c.bytes += s.Size()
	for c.bytes > c.maxBytes && c.used.Len() > 1 || c.used.Len() > maxCachedScripts {
		last := c.used.Back()
		old := c.used.Remove(last).(*cached).script
		delete(c.bySHA, old.SHA)
		c.bytes -= old.Size()
	}
}

// Compile returns the cached script for body, compiling it if necessary.
func (c *Cache) Compile(body string) (*Script, error) {
	if s := c.Get(SHA(body)); s != nil {
		return s, nil
	}
	s, err := c.engine.Compile(body)
	if err != nil {
		return nil, err
	}
	c.put(s, false)
	return s, nil
}

// Find returns a script from this node or from the store, or ErrNoScript.
func (c *Cache) Find(ctx context.Context, sha string) (*Script, error) {
	if s := c.Get(sha); s != nil {
		return s, nil
	}
	if c.store == nil {
		return nil, ErrNoScript
	}
	body, found, err := c.store.Load(ctx, sha)
	switch {
	case err != nil:
		return nil, err
	case !found || SHA(body) != sha:
		return nil, ErrNoScript
	}
	s, err := c.engine.Compile(body)
	if err != nil {
		return nil, err
	}
	c.put(s, true)
	return s, nil
}

// reserveSave reports whether the caller should save the script now, and if so marks it as saved.
func (c *Cache) reserveSave(sha string) bool {
	if c.store == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.bySHA[sha]
	if e == nil || e.Value.(*cached).saved || !c.saves.AllowN(c.engine.now(), 1) {
		return false
	}
	e.Value.(*cached).saved = true
	return true
}

// Saved reports whether a script is cached on this node and needs no save to the store.
func (c *Cache) Saved(sha string) bool {
	if c.Get(sha) == nil {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.bySHA[sha]
	return e != nil && (c.store == nil || e.Value.(*cached).saved)
}

// markUnsaved records that a save failed.
func (c *Cache) markUnsaved(sha string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.bySHA[sha]; e != nil {
		e.Value.(*cached).saved = false
	}
}

// Load compiles a script and pins it in the store.
func (c *Cache) Load(ctx context.Context, body string) (*Script, error) {
	s, err := c.Compile(body)
	if err != nil || c.store == nil {
		return s, err
	}
	if err := c.store.Pin(ctx, s.SHA, body); err != nil {
		return nil, err
	}
	c.put(s, true)
	return s, nil
}

// Exists reports whether this node or the store has the script.
func (c *Cache) Exists(ctx context.Context, sha string) (bool, error) {
	if c.Get(sha) != nil {
		return true, nil
	}
	if c.store == nil {
		return false, nil
	}
	_, found, err := c.store.Load(ctx, sha)
	return found, err
}

// Flush removes all scripts from the store and from this node.
func (c *Cache) Flush(ctx context.Context) error {
	if c.store != nil {
		if err := c.store.Flush(ctx); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.drop()
	return nil
}
