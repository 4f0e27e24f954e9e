package commands

// Fixed error replies. Those that Redis also has match it exactly.
const (
	errBadClientID   = "ERR client-id should be greater than 0"
	errBeginInMulti  = "ERR BEGIN inside MULTI is not allowed"
	errCachingNo     = "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."
	errCachingYes    = "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."
	errClientName    = "ERR Client names cannot contain spaces, newlines or special characters."
	errExecAbort     = "EXECABORT Transaction discarded because of previous errors."
	errManyRedirects = "ERR A client can only redirect to a single other client"
	errMaxAge        = "ERR maxage is not an integer or out of range"
	errMultiInBegin  = "ERR MULTI inside BEGIN is not allowed: the commands up to COMMIT already form one transaction"
	errNestedBegin   = "ERR BEGIN calls can not be nested"
	errNestedMulti   = "ERR MULTI calls can not be nested"
	errNoBeginCommit = "ERR COMMIT without BEGIN"
	errNoMulti       = "ERR Command not allowed inside a transaction"
	errNoMultiDrop   = "ERR DISCARD without MULTI"
	errNoMultiExec   = "ERR EXEC without MULTI"
	errNoPassword    = "ERR AUTH <password> called without any password configured for the default user. Are you sure your " +
		"configuration is correct?"
	errNoProto      = "NOPROTO unsupported protocol version"
	errNoRedirect   = "ERR The client ID you want redirect to does not exist"
	errNoRollback   = "ERR ROLLBACK without BEGIN"
	errNoSuchClient = "ERR No such client"
	errNotTracking  = "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled"
	errWatchInBegin = "ERR WATCH inside BEGIN is not allowed: COMMIT already validates every read"
	errWatchInMulti = "ERR WATCH inside MULTI is not allowed"
)
