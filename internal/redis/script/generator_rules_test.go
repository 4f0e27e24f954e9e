package script

import "strings"

// words splits alternatives at white space.
func words(s string) []string { return strings.Fields(s) }

// vocabulary holds the rules that are not recursive.
var vocabulary = map[string][]string{
	"atom":        words("n m s x y x y nil true false 1 'a' list rec.a"),
	"numAtom":     words("n m n m 1 2 3 7 (-3) 0.5 100 1e15 0x10 list[1]"),
	"numVariable": words("n m"),
	"strAtom":     words("s s s «string» ARGV[2]"),
	"string":      {"'a'", `"b"`, "''", "'10'", "[[x y]]", `'\65\n'`},
	"numeric":     {"'010'", "'0x1F'", "' 2 '", "'1e1'", "'-.5'", "ARGV[1]", "ARGV[2]", "s"},
	"small":       words("1 2 3 1 2 3 4 '2'"),
	"level":       words("0 1 2 3"),
	"arithmetic":  words("+ - * / % + - *"),
	"order":       words("< <= > >="),
	"event":       words("add sub mul div mod pow unm concat len eq lt le index newindex call metatable"),
	"useOf": {
		"t + 1, 2 - t", "t * u, '3' / t", "t % 2, t ^ 2", "-t", "1 .. t .. 'a' .. 2", "#t", "t == u, t ~= u", "t < u, t >= u", "t <= u",
		"t < 1", "t.a, t[1]", "(function() t.a = 1 end)()", "t(1, 2)", "getmetatable(t)", "setmetatable(t, nil)",
	},
	"token": append(words(`end do then else elseif until in function local return break nil not and goto :: = == ~ ~= , ; . .. ... : ( ) { }
		[ ] # - 1 1x 1..2 'a' ' " [[ [= -- --[[ name @ \`), "", "\n(", "\x01"),
	"lexeme": {
		"«digits*»", "0x«digits*»", "'«escape*»'", `"«escape*»"`, "[[«longText*»]]", "[=[«longText*»]=]", "--«longText*»\n1",
		"--[«longText*»\n1", "«decimal»",
	},
	"digits":   words("0 1 7 9 00 . e E e- e+ f x _ 308 p"),
	"escape":   append(words(`a \a \b \f \n \r \t \v \\ \' \" \0 \65 \0651 \255 \256 \x41 \z \q é`), "\\\n", "\n"),
	"longText": {"a", "\n", "]", "[", "=", "]=", "[[", "]]", `\n`, " "},
	"letter":   words("a b c"),
	"unary":    {"", "", "", "", "- ", "not ", "#"},
	"link":     {" «binary» «unary»«letter»"},
	"binary":   words("+ - * / % + - * .. == ~= < >= and or"),
	"slot":     {"1, ", "2, ", "3, ", "nil, "},
	"index":    words("1 2 3 4 5 6 7 8 9 12 16 17 42"),
	"grow":     {"t[«index»] = 1 ", "t[#t + 1] = 2 ", "table.insert(t, 3) ", "out(#t) "},
	"shrink":   {"t[«index»] = nil ", "t[#t] = nil ", "table.remove(t) ", "out(#t) "},

	// Arguments of library functions. About one in twelve has the wrong type.
	"wrong":   words("nil true {} 'x' 1.5 '7' cjson.null out"),
	"I":       words("0 1 2 3 4 5 -1 -2 -4 10 -10 1.9 '2' 1 2 3 «wrong»"),
	"wideInt": words("«I» «I» «I» «I» «I» «I» 2^31 2^32+2 -2^53 1/0"),
	"N":       words("«finite» «finite» «finite» «finite» «finite» «finite» «finite» «finite» «finite» 1/0 -1/0 «wrong»"),
	"finite": words(`0 1 -1 2.5 -2.5 0.1 3.5 255 256 -129 65536 1e5 1e14 1e15 123456789012345678 2^31 -2^31-1 2^32 2^53 2^63 -2^63 2^64
		1e100 1e-5 5e-324 1/3 999999.5 '010' «decimal» «decimal» «decimal» «decimal» «decimal» «decimal»`),
	// The C library is not exact either, so these functions get a fixed set of arguments.
	"real": words("0 1 2 3 8 10 100 1000 1e15 0.001 0.1 0.5 1.05 2.5 7 12 -1 -2 -0.5 1/3 1/0"),
	"S":    words(`'«text*»' '«text*»«text*»' '«text*»' '«text*»«text*»' '«text*»' '«text*»' 'hello' 12.5 '«byte*»' ('ab'):rep(60) «wrong»`),
	"text": append(words(`a a a b b ab c A Z 1 23 ( ) [ ] . - % ^ $ _ , = / " \n \0 \200`), " ", " "),
	"P":    words("'«anchor»«item»«item*»' '«anchor»«item»' '«item»«item»' '«item*»(«item»«item»)«item»' '(«item»)(«item»)%«level»' «S»"),
	// A subject is short, because a pattern can take exponential time.
	"subject": words(`'«text*»' '«text*»«text*»' '«text*»«text*»' 'aab«text*»' '(a(b)«text*»)' '«byte*»' 'hello' 12.5 «wrong»`),
	"anchor":  {"", "", "", "^"},
	"item": words(`«class» «class» «class»* «class»+ «class»- «class»? «class»* .- .* () («class»+) («class»*) %b() %baa %f[%w] %f[«member»] $
		«class» «class»+ «class»? «flaw»`),
	"flaw":   words(`( ) [ % %b %f %1 * \0 [^ []`),
	"class":  words("a a b . . %a %w %d %s %l %u %p %c %x %z %A %W %D %S %Z %. %% %( [«member»«member*»] [^«member»«member*»]"),
	"member": words(`a b a-c 0-9 %d %a %s %W %] ] ^ - _ ( +-%% \128-\255 z-a`),
	"replacement": {
		"''", "'x'", "'<%0>'", "'%1'", "'%2%1'", "'%%'", "'%'", "'%x'", "7", "{a = 'A', b = false, [1] = 1.5, c = {}}", "out", "string.len",
		"function() end", "function(a, b) return b end", "«wrong»",
	},
	"directive":  {"%«flags»«width»«precision»"},
	"flags":      {"", "", "", "", "-", "+", " ", "#", "0", "-0", "+0", "# 0", "------"},
	"width":      {"", "", "", "1", "5", "12", "30", "", "8", "100"},
	"precision":  {"", "", "", "", ".", ".0", ".1", ".3", ".14", ".17", ".40"},
	"numberVerb": words("d d i u o x X c e E f f"),
	"textVerb":   words("s s s s q q y %"),
	"numeral":    {"«sign»«digits*»", "«sign»0x«digits*»", "«sign»«decimal»«sign»", "«sign»«word»", "«sign»«index»", "«sign»«index»«byte»"},
	"sign":       {"", "", "", "-", "+", " ", `\t`, "- "},
	"word":       words("inf Infinity nan NAN infinite z Zz 1e999 0x 1_0 0b1 ffffffffffffffffff 99999999999999999999"),
	"base":       words("2 8 10 16 16 36 1 37 nil"),
	"T": {
		"{}", "{1, 2, 3}", "{'a', 'b', 'c', 'd'}", "{3, 1.5, 2, 10, -1}", "{1, nil, 3}", "{1, 'a', {}}", "{[0] = 0, 1, 2, k = 3}",
		"setmetatable({1, 2}, traced)", "{«slot*»}", "{5, 4}", "{7}", "«wrong»",
	},
	"sortable": {"«finite» + 0, ", "«index», "},
	"scalar":   words("«finite» «finite» «N» «S» «S» true false cjson.null nil"),
	"jsonText": append(words(`{ } [ ] [ ] , , : "a" "a": "" 1 -1.5e3 0x1F 01 +1 - .5 1. 1e true false null nul inf -Infinity NaN "\\n\\/"
		"\\u00e9" "\\ud83d\\ude00" "\\ud83d" "\\udc00" "\\u0000" "\\u12" "\\x" " \0 «decimal»`), " ", `\n`),
	"jsonSetting": {
		"", "", "json.encode_sparse_array(true)", "json.encode_sparse_array(«switch», «I», «I»)", "json.encode_max_depth(«I»)",
		"json.decode_max_depth(«I»)", "json.encode_number_precision(«I»)", "json.encode_invalid_numbers(«switch»)",
		"json.decode_invalid_numbers(«switch»)", "json.encode_keep_buffer(«switch»)", "json.encode_max_depth(1, 2)",
	},
	"oddKey": words("0 -1 1.5 1/3 100 2^31 1700000000000 1/0 true"),
	"switch": words("true false true false 'on' 'off' 'null' nil 1"),
	"packed": words(`«byte» «byte» \1 \145 \146 \129 \161a \192 \195 \204 \205 \208 \209\255 \202\63\192\0\0 \217\1 \220\0\1 \222\0\1
		\207\255\255\255\255\255\255\255\1 \211\255\255\255\255\255\255\255\1`),
	"order&align": words("> < > < ! !2 !4 >!8 <!16"),
	"numberField": words("b B h H i I l L T f d i1 i2 i3 I3 i5 I6 i8 I8 i16 xb xi"),
	"field":       append(words("«numberField» «numberField» «numberField» «order&align» x c c2 c0 Bc0 s i0 «badField»"), " "),
	"badField":    words("q ? x7 !3 !0 i33 c99999999999"),
	"command": {
		"'get', 'string'", "'get', 'missing'", "'get', 'list'", "'lrange', 'list', 0, «index»", "'hgetall', 'hash'", "'smembers', 'set'",
		"'zscore', 'zset', 'm'", "'mget', 'string', 'missing', 'string'", "'ping'", "'llen', 'list'", "'type', 'hash'", "'echo', «N»",
		"'echo', «S»", "'zrange', 'zset', 0, -1, 'withscores'", "nil",
	},
	"callKind": words("call pcall"),
	"protocol": {"", "redis.setresp(3)"},
}

// libraryRules describe calls of the libraries. A table that is encoded has at most one key outside
// its array, because the order of such keys is open.
var libraryRules = map[string][]string{
	"library": {
		"«try» «try» «try» «try» «try» «try»", "«try» «try» «try» «try» «try» «try»", "«try» «try» «try» «try» «try» «try»",
		"local json = cjson.new() out(pcall(function() return «jsonSetting» end)) «tryJSON» «tryJSON» «tryJSON» «tryJSON»",
		"«protocol» out(pcall(function() reply = out(redis.«callKind»(«command»)) end)) out(pcall(redis.«callKind», «command»))",
		"«protocol» reply = «reply»",
	},
	"try":     {"out(pcall(function() return «libraryCall» end))\n"},
	"tryJSON": {"out(pcall(function() return «json» end))\n"},
	"libraryCall": {
		"«stringCall»", "«patternCall»", "«patternCall»", "«formatCall»", "«tableCall»", "«mathCall»", "«baseCall»", "«packCall»", "«packCall»",
	},
	"stringCall": {
		"string.sub(«S», «wideInt», «wideInt»)", "(«S»):sub(«I»)", "string.byte(«S», «I», «wideInt»)", "(«S»):byte()", "string.len(«S»)",
		"string.char(«I», 65, «N»)", "string.rep(«S», «I»)", "string.upper(«S»)", "string.lower(«S»)", "string.reverse(«S»)",
		"«S» .. «scalar»", "«S» < «S»", "redis.sha1hex(«S»)", "redis.error_reply(«S»)", "redis.status_reply(«S»)",
	},
	"patternCall": {
		"string.find(«subject», «P»)", "string.find(«subject», «P», «wideInt»)", "string.find(«S», «S», «I», true)", "string.match(«subject», «P»)",
		"(«subject»):match(«P», «I»)", "string.gsub(«subject», «P», «replacement»)", "(«subject»):gsub(«P», «replacement», «I»)",
		"(function() for a, b in string.gmatch(«subject», «P») do out(a, b) end end)()", "string.gmatch(«subject», «P»)()",
	},
	"formatCall": {
		"string.format('«directive»«numberVerb»', «N»)", "('<«directive»«numberVerb»|«directive»«textVerb»>'):format(«N», «S»)",
		"string.format('«directive»«textVerb»', «S»)", "string.format(«S», «I»)",
		// glibc drops the zeros of %#g if rounding changes the exponent, so that flag gets small integers.
		"string.format('%«width»«precision»g %+0«width»«precision»G %#«precision»g', «N», «N», «index»)",
		"tostring(«finite»), «finite» .. ''",
	},
	"tableCall": {
		"table.concat(«T», «S»)", "table.concat(«T», ',', «I», «I»)", "unpack(«T», «I», «I»)", "unpack(«T»)", "table.maxn(«T»)",
		"table.getn(«T»)", "(function(t) table.insert(t, «I», 'new') return t end)(«T»)",
		"(function(t) return t, table.remove(t, «I») end)(«T»)", "(function(t) return t, table.insert(t, «scalar») end)(«T»)",
		"table.insert(«T»)", "table.foreachi(«T», function(i, v) out(i, v) end)", "table.foreach({«slot*»}, out)",
		"(function(t) table.sort(t) return t end)({«sortable*»«sortable*»«sortable*»})",
		"(function(t) table.sort(t, function(a, b) return a > b end) return t end)({«sortable*»«sortable*»})",
		"(function(t) table.sort(t) return t end)({'«text*»', '«text*»', '«text*»'})", "table.sort({1}, «wrong»)", "next({«slot*»}, «I»)",
		"(function(t) for k, v in pairs(t) do out(k, v) t[k] = nil end return t end)({«slot*»«slot*»k = 1})",
	},
	"mathCall": {
		"math.floor(«N»), math.ceil(«N»), math.abs(«N»)", "math.sqrt(«N»)", "math.fmod(«N», «N»)", "math.modf(«N»)", "math.frexp(«N»)",
		"math.ldexp(«N», «I»)", "math.max(«N», «N», «N»), math.min(«N», «N»)", "math.deg(«N»), math.rad(«N»)",
		"math.pow(«real», «real»), («real») ^ («real»)", "math.exp(«real»), math.log(«real»)", "math.log10(10 ^ «index»)",
		"(function(x) return x ~= x or ('%.12g'):format(x) end)(math.«inexact»(«real» % 50))", "math.floor(math.atan2(«I», «I») * 1e9)",
		"math.randomseed(«I»), math.random(), math.random(«I»), math.random(«I», 1000)", "(function(a, b) return a % b, a / b end)(«N», «N»)",
		"bit.tobit(«N»), bit.bnot(«N»), bit.bswap(«N»)", "bit.band(«N», «N»), bit.bor(«N», «N», «N»), bit.bxor(«N», «N»)",
		"bit.lshift(«N», «I»), bit.rshift(«N», «I»), bit.arshift(«N», «I»)", "bit.rol(«N», «I»), bit.ror(«N», «I»)", "bit.tohex(«N», «I»)",
	},
	"inexact": words("sin cos tan asin acos atan sinh cosh tanh log10"),
	"baseCall": {
		"tonumber('«numeral»')", "tonumber('«numeral»', «base»)", "'«numeral»' + 1", "tonumber(«scalar»)", "select(«I», 1, 2, 3)",
		"rawequal(«scalar», «scalar»)", "rawget(«T», «I»)", "rawset(«T», «scalar», 1)", "assert(«scalar», «S»)", "error(«scalar», «I»)",
		"setmetatable(«T», «wrong»)", "getmetatable(«T»)", "tostring(setmetatable({}, traced))", "ipairs(«T»)", "«anyFunction»()",
		"«anyFunction»(nil)", "pcall(«anyFunction», true)", "load(string.gmatch('return «index» + «index»', '..?'))()",
		"loadstring([[error('e', «level»)]])()", "redis.log(«I», «S»)", "redis.set_repl(«wrong»)", "redis.setresp(«I»)",
	},
	"anyFunction": words(`type tonumber tostring rawget rawset rawequal select unpack next pairs ipairs assert error xpcall
		setmetatable getmetatable loadstring load string.rep string.format string.gsub string.char table.concat table.sort table.remove
		table.foreach table.setn math.max math.pow bit.band bit.tohex struct.pack struct.size cjson.encode cjson.decode cmsgpack.pack
		cmsgpack.unpack coroutine.create coroutine.wrap coroutine.resume coroutine.status coroutine.yield redis.sha1hex redis.error_reply`),
	"packCall": {
		"cmsgpack.pack(«data»)", "cmsgpack.unpack(cmsgpack.pack(«data», «data»))", "cmsgpack.unpack('«packed*»')",
		"cmsgpack.unpack_one('«packed*»', «I»)", "cmsgpack.unpack_limit('«packed*»', «I», «I»)",
		"struct.pack('«order&align»«numberField»«numberField»', «N», «N»)", "struct.pack('«field*»', «N», «S», «I», «N»)",
		"struct.unpack('«field*»', '«packed*»«packed*»«packed*»«packed*»')", "struct.size('«order&align»«field*»')",
		"struct.unpack('«order&align»«numberField»«field»', '«byte*»«byte*»«byte*»' .. ('\\1\\0'):rep(8), «small»)",
	},
	"data": {"«scalar»", "«scalar»", "{}", "{«data», «data», «data»}", "{k = «data»}", "{[«index»] = «data»}", "{[«oddKey»] = 1}", "{«ones»}"},
	"json": {
		"json.encode(«data»)", "json.encode(«data»)", "cjson.decode(cjson.encode({«data», a = «index», [«index»] = 1.5}))",
		"json.decode('«jsonText*»')", "json.decode('«document»')", "json.decode('«document»')",
	},
	"document": {"«jsonText»", "[«document»]", "[1, «document», null]", `{"a": «document», "b" : [true]}`, `{"k":«document»}`, "«decimal»"},
	"reply": {
		"«scalar»", "{«reply», «reply», «reply»}", "{ok = «scalar»}", "{err = «S»}", "{double = «N»}", "{map = {k = «reply»}}",
		"{set = {[«index»] = true}}", "{big_number = '«numeral»'}", "{verbatim_string = {format = 'txt', string = '«text*»'}}",
		"{«reply», k = 1}", "setmetatable({1}, traced)",
	},
}
