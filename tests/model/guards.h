/*
 * Each model defines its guards as GUARD_ constants, by which model_test.go finds them. The environment
 * variable WITHOUT holds the number of a guard to remove, so that one verifier serves all runs of a model.
 * A FAULT_ constant selects an earlier design in the same way.
 */

byte without;

#define ON(guard) (without != guard)
#define MAX(a, b) (a > b -> a : b)

inline chooseGuard() {
	c_code { now.without = getenv("WITHOUT") ? atoi(getenv("WITHOUT")) : 0; }
}
