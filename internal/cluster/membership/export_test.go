package membership

// AcceptJoin delivers the response to a join request.
var AcceptJoin = (*Manager).acceptJoin
