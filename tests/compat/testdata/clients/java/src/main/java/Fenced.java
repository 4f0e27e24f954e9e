import java.util.concurrent.TimeUnit;
import java.util.function.LongConsumer;
import org.redisson.api.*;

class Fenced {
    /** Returns false if the lock was not free within ten seconds. */
    static boolean run(RedissonClient redisson, String name, LongConsumer work) {
        RFencedLock lock = redisson.getFencedLock(name);
        Long token = lock.tryLockAndGetToken(10, TimeUnit.SECONDS);
        if (token == null) {
            return false;
        }
        try {
            work.accept(token);
            return true;
        } finally {
            lock.unlock();
        }
    }
}
