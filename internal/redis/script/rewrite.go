package script

import (
	"errors"
	"fmt"

	"github.com/yuin/gopher-lua/ast"
)

// These are the functions that operators become. No script can name them, and they are harmless should one find them.
const (
	concatName = "(concat)"
	moduloName = "(modulo)"
)

const (
	depthMax  = 1000     // how deep a script's syntax may nest: the compiler recurses
	lookedMax = 1 << 26  // constants that the compiler may look at: it looks each one up among those of its function
	gotosMax  = 1000     // it looks through them at each label
	valuesMax = 511 * 50 // values without keys of a table's constructor: it loses those behind
	concatMax = 64       // operands of one call
)

var (
	errDepth     = errors.New("chunk has too many syntax levels")
	errConstants = errors.New("function has too many constants")
	errGotos     = errors.New("chunk has too many gotos")
	errValues    = fmt.Errorf("table constructor has too many values (limit %d)", valuesMax)
)

// rewriter walks over the syntax of a script and turns ".." and "%" to calls. It bounds on the way what the compiler has to do.
type rewriter struct {
	depth     int
	gotos     int
	constants map[string]int // of the function, by their place
	looked    int
}

// function goes through the statements of a function.
func (r *rewriter) function(stmts []ast.Stmt) {
	outer := r.constants
	r.constants = map[string]int{}
	r.block(stmts)
	r.constants = outer
}

// constant counts the work of looking a constant up.
func (r *rewriter) constant(text string) {
	at, known := r.constants[text]
	if !known {
		at = len(r.constants)
		r.constants[text] = at
	}
	if r.looked += at; r.looked > lookedMax {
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

// concat gathers a .. b .. c, which binds to the right, in one call.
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

// operator makes the call that an operator at some place becomes.
func (r *rewriter) operator(function string, at ast.PositionHolder, args ...ast.Expr) ast.Expr {
	onlyOne(args[len(args)-1])
	r.constant(function)
	name := &ast.IdentExpr{Value: function}
	call := &ast.FuncCallExpr{Func: name, Args: args, AdjustRet: true}
	for _, n := range []ast.PositionHolder{name, call} {
		n.SetLine(at.Line())
		n.SetLastLine(at.LastLine())
	}
	return call
}

// onlyOne keeps the last operand, when it is a call or ..., from giving more than one value.
func onlyOne(e ast.Expr) {
	switch x := e.(type) {
	case *ast.FuncCallExpr:
		x.AdjustRet = true
	case *ast.Comma3Expr:
		x.AdjustRet = true
	}
}
