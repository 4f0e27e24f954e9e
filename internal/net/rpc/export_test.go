package rpc

const SlotsMax = slotsMax
