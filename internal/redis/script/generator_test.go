package script

import (
	"math/rand/v2"
	"strconv"
	"strings"
)

// generate returns the program of a seed: the body of a vararg function that uses the prelude.
//
// A program ends quickly, and its result does not depend on what "Scripts" in
// docs/reference/redis.md lists as different from Redis.
func generate(seed uint64) string {
	g := &generator{random: rand.New(rand.NewPCG(seed, 0)), varargs: true}
	switch seed % 10 {
	case 0, 1, 2, 3:
		return g.expand(declarations + "«block» out(n, m, s, x, y, list, rec)")
	case 4:
		return g.expand(g.pick([]string{"«damaged»", "«literals»", "«precedence»", "«holes»"}))
	}
	return g.expand("«library»")
}

// generator expands the rules of a grammar. «name» in a rule stands for another rule.
type generator struct {
	random  *rand.Rand
	depth   int  // of nested rules
	varargs bool // whether "..." is allowed here
}

// grammarDepthMax bounds the nesting of rules. The deeper a rule stands, the more often it takes its
// first alternative, which must lead to no recursion.
const grammarDepthMax = 9

func (g *generator) pick(alternatives []string) string {
	return alternatives[g.random.IntN(len(alternatives))]
}

// expand replaces the rules in text. «name*» repeats a rule up to five times.
func (g *generator) expand(text string) string {
	var b strings.Builder
	for {
		before, rest, found := strings.Cut(text, "«")
		b.WriteString(before)
		if !found {
			return b.String()
		}
		var name string
		name, text, _ = strings.Cut(rest, "»")
		name, repeated := strings.CutSuffix(name, "*")
		count := 1
		if repeated {
			count = g.random.IntN(6)
		}
		for range count {
			b.WriteString(g.rule(name))
		}
	}
}

func (g *generator) rule(name string) string {
	switch name {
	case "...":
		if g.varargs {
			return "..."
		}
		return "two()"
	case "body", "varargsBody":
		outer := g.varargs
		g.varargs = name == "varargsBody"
		defer func() { g.varargs = outer }()
		return g.expand("tick() «stmt» «return»")
	case "damagedSource":
		return g.damagedSource()
	case "ones":
		return strings.Repeat("1, ", g.random.IntN(120))
	case "decimal":
		return strconv.FormatFloat(g.random.NormFloat64()*float64(uint64(1)<<g.random.IntN(60))/1e6, 'g', 1+g.random.IntN(17), 64)
	case "byte":
		return `\` + strconv.Itoa(1000 + g.random.IntN(256))[1:]
	}
	if choices, ok := vocabulary[name]; ok {
		return g.expand(g.pick(choices))
	}
	alternatives, isLibrary := libraryRules[name]
	if !isLibrary {
		alternatives = languageRules[name]
	}
	if alternatives == nil {
		panic("the grammar has no rule " + name)
	}
	if (!isLibrary || g.depth > 5) && g.random.IntN(grammarDepthMax) < g.depth-1 {
		alternatives = alternatives[:1]
	}
	g.depth++
	defer func() { g.depth-- }()
	return g.expand(g.pick(alternatives))
}

// damagedSource returns a string literal with a statement in which one word is replaced.
func (g *generator) damagedSource() string {
	words := strings.Split(g.expand("«stmt»"), " ")
	words[g.random.IntN(len(words))] = g.expand("«token»")
	return "[====[" + strings.Join(words, " ") + " ]====]"
}

// declarations begins a program about the language. Nested scopes declare the same names again, and
// each name keeps its type: n and m are numbers, s is a string, x and y are anything, list is a
// sequence, rec is a table, and f is a function.
const declarations = `local n, m, s, x, y = 7, -2, '010', false
local list, rec, object = {4, 5, 6}, {a = 1, sub = {}}, setmetatable({}, traced)
local function two() return n, s end
local function bump() n, x, rec = n + 1, m, {a = n, sub = rec.sub} return m end
local f = function(...) return ... end
`

// languageRules describe statements and expressions. Operands are sometimes of the wrong type, so
// that errors and metamethods are compared too. A concatenation has at most one operand of unbounded
// length, so strings grow slowly.
var languageRules = map[string][]string{
	"block": {"«stmt»", "«stmt» «stmt»", "«stmt»\n«stmt» «stmt»\n", "«stmt» «stmt»\n«stmt» «stmt»"},
	"stmt": {
		"«assignment»;", "«assignment»;", "«assignment»;", "«assignment» out(n, m, s, x, y);", "out(«values»);", "out(«values»);",
		"«declaration»;", "«declaration»;", "«call»;",
		"if «any» then «block» end", "if «condition» then «block» elseif «any» then «stmt» else «block» end",
		"do «block» end", "«loop»", "«loop»", "«function» out(f(«values»));",
		"out(pcall(function() «body» end));", "out(pcall(function(...) «varargsBody» end, «values»));",
		"out(xpcall(function(...) «stmt» «raise» end, function(e) «handler» end));",
		"out(pcall(function(...) «stmt» «raise» end));",
		"«coroutine»", "«metatable»", "«tableEdit»;",
		"do local made = {} for n = 1, 3 do local m = «num» made[n] = function() n, m = n + 1, m - n return n, m end end " +
			"out(made[1](), made[2](), made[1]()) end",
		"do local function down(k, ...) if k < 1 then return ... end return down(k - 1, k, ...) end out(down(«small», «values»)) end",
	},
	"assignment": {
		"n = «num»", "m = «num»", "s = «str»", "x = «any»", "y = «any»", "«place» = «any»", "x = «any» and «any»",
		"y = «any» and «any» or «any»", "n, m = m, n", "x, y = y, x", "n, m = «num», «num»", "x, y = «values»", "x, x = «values»",
		"«place», «place» = «values»", "«place», n, «place» = «any», «num», «values»", "rec[n], n = «any», «num»",
		"n, rec[n] = «num», «any»", "rec.a, rec = «any», {sub = {}}", "s, x, n = «str», «any», «num»", "x = «values»",
		"list[1], list[2] = list[2], list[1]",
	},
	"place":    {"x", "y", "rec.a", "rec.b", "rec[ «key» ]", "rec.sub.a", "out(rec)[out(«key»)]", "object.a", "object[ «key» ]", "«badPlace»"},
	"badPlace": {"rec.c", "rec.missing.a", "undefined", "string.a", "s.a", "rec[nil]", "rec.a", "rec.b"},
	"key":      {"n", "s", "'a'", "«num»", "«str»", "true"},
	"declaration": {
		"local n = «num»", "local s = «str»", "local x", "local x, y = «values»", "local n, m, y = m, «num»", "local x, x = «values»",
		"local list = {«num», «num»}", "local rec = {a = «any», sub = rec.sub}",
	},
	"function": {
		"local f = function() «body» end", "local function f(x, y) «body» end", "local f = function(x, ...) «varargsBody» end",
		"local f = function(...) out(arg) «body» end", "local f = function(n, m) n, m = m, n n, m = 1, 2 return function() «body» end end",
		"local function g(n, s) s = «newKey» n = n % 3 return n, s end out(g(«num», «str»))",
		"function rec.sub.g(x) «body» end out(rec.sub.g(«values»))", "function rec:g(y) out(self == rec) «body» end out(rec:g(«values»))",
	},
	"newKey": {"'k:' .. s", "s .. n", "n .. ':' .. s"},
	"return": {"return «any»", "", "return", "return «values»", "return «call»", "return («call»)", "«raise»"},
	"raise": {
		"error(«str»)", "error(«any», «level»)", "error({code = «num»})", "error({err = «str»})", "assert(«any», «str»)", "assert(«any»)",
		"local function fail() error('deep', «level») end fail()", "local function fail() error('tail', «level») end return fail()",
	},
	"handler": {"return e", "return type(e), 1", "", "if e ~= 'again' then error('again', 0) end return 'second'"},
	"loop": {
		"for n = 1, «small» do «loopBody» end", "for m = «operand», «operand», «operand» do «loopBody» end",
		"for n = «small», 1, -1 do «loopBody» end", "for n = 0.1, 1, 0.3 do «loopBody» end", "for n = '1', ARGV[1] do «loopBody» end",
		"while «condition» do «loopBody» end", "repeat local x = «any» «loopBody» until x or «condition»",
		"for n, x in ipairs({«values»}) do «loopBody» end", "for n, m in pairs({«num», «num», «num»}) do «loopBody» end",
		"for s, x in next, {k = «any»} do «loopBody» end", "for s, n in string.gmatch(«str», '(.)()') do «loopBody» end",
		"for x, y in f, «values» do «loopBody» end",
		"for n, x, y in function(last, i) if i < last then return i + 1, i end end, «small», 0 do «loopBody» end",
	},
	"loopBody": {"tick() «stmt»", "tick() «block»", "tick() «stmt» if «condition» then break end «stmt»", "tick() out(n, m) do break end"},
	"coroutine": {
		"do local co = coroutine.create(function(...) out(coroutine.yield(...)) «varargsBody» end) " +
			"for i = 1, 3 do out(coroutine.resume(co, «values»)) out(coroutine.status(co)) end end",
		"do local step = coroutine.wrap(function(x) y = coroutine.yield(x, n) «body» end) out(step(«values»)) out(step(«values»)) end",
		"for x in coroutine.wrap(function() for i = 1, 2 do coroutine.yield(i) end «body» end) do «loopBody» end",
		"out(coroutine.resume(coroutine.create(function() out(pcall(coroutine.yield, 1)) return coroutine.yield(n) end)));",
		"do local co co = coroutine.create(function() out(coroutine.running() == co, coroutine.resume(co)) " +
			"return coroutine.wrap(function() return coroutine.status(co), coroutine.resume(co) end)() end) out(coroutine.resume(co)) end",
	},
	"metatable": {
		"do local t = setmetatable({}, {__index = rec, __newindex = rec.sub}) t.b = «any» out(t.a, t.b, rawget(t, 'a'), t) end",
		"do local t = setmetatable({}, {__«event» = function(x, y) «body» end}) local u = setmetatable({}, getmetatable(t)) «use» end",
		"do local t, u = setmetatable({}, {__«event» = «any»}), object «use» end",
	},
	"use": {
		"out(pcall(function() return «useOf» end))",
	},
	"tableEdit": {
		"table.insert(list, «num»)", "list[#list + 1] = «num»", "table.insert(list, 1, «num»)", "out(#list > 2 and table.remove(list))",
		"out(#list > 2 and table.remove(list, 1))", "rawset(rec, «key», «any»)",
	},
	"call": {
		"two()", "f(«values»)", "f()", "bump()", "out(«values»)", "object(«values»)", "f«string»", "f{«fields»}", "select(«small», «values»)",
		"unpack(list)", "pcall(f, «values»)", "s:byte(1, 2)", "unpack({«values»})", "«badCall»",
	},
	"badCall": {"two()", "x()", "rec.missing()", "rec:missing()", "s:missing()", "s:rep()", "n:len()", "two()", "bump()"},
	"values":  {"«any»", "«any», «any»", "«any», «any», «any»", "«call»", "«any», «call»", "«call», «any»", "«any», «...»", "«...»"},
	"fields": {
		"«any»", "", "«values»", "a = «any»", "«any», b = «call»", "[ «key» ] = «any»; «any»", "«any», [1] = «any», «values»",
		"a = «any», «any», a = «any»,",
	},
	"any": {
		"«atom»", "«atom»", "«num»", "«str»", "«condition»", "(«any» and «any»)", "(«any» or «any»)", "(«any» and «any» or «any»)",
		"(not «any»)", "«call»", "(«call»)", "(«...»)", "{«fields»}", "rec[ «key» ]", "rec.a", "list[«num»]", "object[ «key» ]",
		"(x and rec.missing and rec.missing.a)", "tonumber(«any»)", "(function() «body» end)()",
	},
	"condition": {
		"(n «order» m)", "(«num» «order» «num»)", "(«str» «order» «str»)", "(«any» == «any»)", "(«any» ~= «any»)",
		"(«operand» «order» «num»)", "(«condition» and «condition»)", "(«condition» or «condition»)", "(not «condition»)",
		"(object «order» setmetatable({}, traced))", "(object == setmetatable({}, traced))",
	},
	"num": {
		"«numAtom»", "«numAtom»", "(«numVariable» «arithmetic» «operand»)", "(«operand» «arithmetic» «numVariable»)",
		"(«operand» «arithmetic» «operand»)", "(- «operand»)", "#«str»", "#list", "select('#', «values»)", "bump()", "(out(«num»))",
		"(2 ^ «small»)", "(«condition» and «num» or «num»)", "math.floor(«num»)", "math.max(«num», «num»)", "#{«ones»«call»}",
	},
	"operand": {"«numAtom»", "«num»", "«num»", "«num»", "«num»", "«num»", "«num»", "«numeric»", "«numeric»", "object", "«atom»"},
	"str": {
		"«strAtom»", "«strAtom»", "(«str» .. «short»)", "(«short» .. «str»)", "(«short» .. «short» .. «str» .. «short»)", "type(«any»)",
		"tostring(«num»)", "(«str»):sub(«small»)", "s:upper()", "(«condition» and «str» or «str»)",
	},
	"short": {"«string»", "«string»", "«num»", "«num»", "«num»", "«numAtom»", "object", "rec.missing", "(«condition» and 'yes' or 'no')"},

	"damaged":  {"out(loadstring(«damagedSource», '=source')) out(loadstring(«damagedSource», '=source'))"},
	"literals": {"«literal» «literal» «literal» «literal»"},
	"literal": {
		"do local f, e = loadstring([====[return «lexeme» ]====], '=source') out(e, f and pcall(f)) out(f and select(2, pcall(f))) end",
	},
	"precedence": {"local a, b, c = 2, 3, '4' «chain» «chain» «chain» «chain»"},
	"chain":      {"out(pcall(function() return «unary»«letter»«link*» end))", "out(«letter» ^ «unary»«unary»a ^ b)"},
	"holes": {
		"local t = {«slot*»«slot*»«slot*»«slot*»«slot*»} «measure»", "local t = {«slot*»unpack({«slot*»«slot*»}, 1, «small»)} «measure»",
		"local t = {«slot*»} «grow*» «grow*» «measure»", "local t = {} for i = 1, «index» do t[i] = i end «shrink*» «measure»",
		"local t = {«slot*»a = 1} «grow*» «measure»", "local t = {«ones»} t[«index»] = nil «measure»",
	},
	"measure": {"out(#t, table.maxn(t), select('#', unpack(t)), t) for i in ipairs(t) do out(i) end"},
}
