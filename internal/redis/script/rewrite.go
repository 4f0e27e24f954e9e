package script

import (
	"errors"
	"fmt"

	"github.com/yuin/gopher-lua/ast"
)

// Names of the functions that replace operators. They are not valid identifiers, and the functions
// are harmless if a script finds them.
const (
	concatName = "(concat)"
	moduloName = "(modulo)"
)

const (
	depthMax           = 1000     // syntax nesting; the compiler is recursive
	constantLookupsMax = 1 << 26  // constant comparisons; the compiler searches a function's constants linearly
	gotosMax           = 1000     // gotos; the compiler scans them at each label
	valuesMax          = 511 * 50 // positional values in a table constructor; the compiler drops further ones
	concatMax          = 64       // operands per concat call
)

var (
	errDepth     = errors.New("chunk has too many syntax levels")
	errConstants = errors.New("function has too many constants")
	errGotos     = errors.New("chunk has too many gotos")
	errValues    = fmt.Errorf("table constructor has too many values (limit %d)", valuesMax)
)

// rewriter walks the syntax tree and replaces ".." and "%" with calls. It also rejects scripts that
// would be too expensive to compile.
type rewriter struct {
	depth     int
	gotos     int
	constants map[string]int // the current function's constants and their indexes
	lookups   int
}

// function rewrites the body of a function.
func (r *rewriter) function(stmts []ast.Stmt) {
	outer := r.constants
	r.constants = map[string]int{}
	r.block(stmts)
	r.constants = outer
}

// constant accounts for the compiler's lookup of a constant.
func (r *rewriter) constant(text string) {
	at, known := r.constants[text]
	if !known {
		at = len(r.constants)
		r.constants[text] = at
	}
	if r.lookups += at; r.lookups > constantLookupsMax {
		panic(errConstants)
	}
}

func (r *rewriter) block(stmts []ast.Stmt) {
	r.enter()
	defer r.leave()
	for _, s := range stmts {
		r.stmt(s)
	}
}

func (r *rewriter) enter() {
	if r.depth++; r.depth > depthMax {
		panic(errDepth)
	}
}

func (r *rewriter) leave() { r.depth-- }

func (r *rewriter) stmt(s ast.Stmt) {
	switch s := s.(type) {
	case *ast.AssignStmt:
		r.all(s.Lhs)
		r.all(s.Rhs)
	case *ast.LocalAssignStmt:
		r.all(s.Exprs)
	case *ast.FuncCallStmt:
		r.expr(&s.Expr)
	case *ast.DoBlockStmt:
		r.block(s.Stmts)
	case *ast.WhileStmt:
		r.expr(&s.Condition)
		r.block(s.Stmts)
	case *ast.RepeatStmt:
		r.block(s.Stmts)
		r.expr(&s.Condition)
	case *ast.IfStmt:
		r.expr(&s.Condition)
		r.block(s.Then)
		r.block(s.Else)
	case *ast.NumberForStmt:
		r.expr(&s.Init)
		r.expr(&s.Limit)
		r.expr(&s.Step)
		r.block(s.Stmts)
	case *ast.GenericForStmt:
		r.all(s.Exprs)
		r.block(s.Stmts)
	case *ast.FuncDefStmt:
		r.expr(&s.Name.Func)
		r.expr(&s.Name.Receiver)
		r.constant(s.Name.Method)
		r.function(s.Func.Stmts)
	case *ast.GotoStmt:
		if r.gotos++; r.gotos > gotosMax {
			panic(errGotos)
		}
	case *ast.ReturnStmt:
		r.all(s.Exprs)
	}
}

func (r *rewriter) all(exprs []ast.Expr) {
	for i := range exprs {
		r.expr(&exprs[i])
	}
}

func (r *rewriter) expr(e *ast.Expr) {
	if *e == nil {
		return
	}
	r.enter()
	defer r.leave()
	switch x := (*e).(type) {
	case *ast.StringConcatOpExpr:
		*e = r.concat(x)
	case *ast.IdentExpr:
		r.constant(x.Value)
	case *ast.StringExpr:
		r.constant(x.Value)
	case *ast.NumberExpr:
		r.constant(x.Value)
	case *ast.AttrGetExpr:
		r.expr(&x.Object)
		r.expr(&x.Key)
	case *ast.TableExpr:
		values := 0
		for _, f := range x.Fields {
			r.expr(&f.Key)
			r.expr(&f.Value)
			if f.Key == nil {
				values++
			}
		}
		if values > valuesMax {
			panic(errValues)
		}
	case *ast.FuncCallExpr:
		r.expr(&x.Func)
		r.expr(&x.Receiver)
		r.constant(x.Method)
		r.all(x.Args)
	case *ast.LogicalOpExpr:
		r.expr(&x.Lhs)
		r.expr(&x.Rhs)
	case *ast.RelationalOpExpr:
		r.expr(&x.Lhs)
		r.expr(&x.Rhs)
	case *ast.ArithmeticOpExpr:
		r.expr(&x.Lhs)
		r.expr(&x.Rhs)
		if x.Operator == "%" {
			*e = r.operator(moduloName, x, x.Lhs, x.Rhs)
		}
	case *ast.UnaryMinusOpExpr:
		r.expr(&x.Expr)
	case *ast.UnaryNotOpExpr:
		r.expr(&x.Expr)
	case *ast.UnaryLenOpExpr:
		r.expr(&x.Expr)
	case *ast.FunctionExpr:
		r.function(x.Stmts)
	}
}

// concat turns the right-associative chain a .. b .. c into one call.
func (r *rewriter) concat(x *ast.StringConcatOpExpr) ast.Expr {
	var args []ast.Expr
	for {
		args = append(args, x.Lhs)
		more, ok := x.Rhs.(*ast.StringConcatOpExpr)
		if !ok || len(args) == concatMax {
			args = append(args, x.Rhs)
			break
		}
		x = more
	}
	r.all(args)
	return r.operator(concatName, x, args...)
}

// operator returns the call that replaces the operator at the source position at.
func (r *rewriter) operator(function string, at ast.PositionHolder, args ...ast.Expr) ast.Expr {
	limitToOneValue(args[len(args)-1])
	r.constant(function)
	name := &ast.IdentExpr{Value: function}
	call := &ast.FuncCallExpr{Func: name, Args: args, AdjustRet: true}
	for _, n := range []ast.PositionHolder{name, call} {
		n.SetLine(at.Line())
		n.SetLastLine(at.LastLine())
	}
	return call
}

// limitToOneValue makes a call or "..." in the last operand yield exactly one value.
func limitToOneValue(e ast.Expr) {
	switch x := e.(type) {
	case *ast.FuncCallExpr:
		x.AdjustRet = true
	case *ast.Comma3Expr:
		x.AdjustRet = true
	}
}
