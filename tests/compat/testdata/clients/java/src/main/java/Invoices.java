import redis.clients.jedis.*;
import redis.clients.jedis.commands.ProtocolCommand;
import redis.clients.jedis.util.SafeEncoder;

class Invoices {
    static final ProtocolCommand SEQNEXT = () -> SafeEncoder.encode("SEQNEXT");

    static long numberFor(UnifiedJedis jedis, String order) {
        return (Long) jedis.executeCommand(new CommandArguments(SEQNEXT).key("invoices").add("IDEM").add(order));
    }
}
