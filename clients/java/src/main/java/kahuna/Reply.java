package kahuna;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.ArrayList;
import java.util.List;
import java.util.function.Function;
import redis.clients.jedis.exceptions.JedisDataException;

/** A reply in RESP2, as Jedis has parsed it: null, a Long, a byte array or a list of these. */
record Reply(Object raw) {
    /** Returns the items of all pages of a listing. The function sends its command with the given further arguments. */
    static List<Reply> allPages(Function<List<?>, Reply> readPage) {
        var items = new ArrayList<Reply>();
        for (Reply page = readPage.apply(List.of()); ; page = readPage.apply(List.of("AFTER", page.part(0).raw()))) {
            items.addAll(page.part(1).parts());
            if (page.part(0).isNil()) return items;
        }
    }

    boolean isNil() {
        return raw == null;
    }

    long number() {
        return raw == null ? 0 : (Long) raw;
    }

    /** Returns a string, or null for any other reply. */
    String text() {
        return raw instanceof byte[] bytes ? new String(bytes, UTF_8) : null;
    }

    List<Reply> parts() {
        return raw instanceof List<?> list ? list.stream().map(Reply::new).toList() : List.of();
    }

    /** Returns an element of an array, which is nil if the reply lacks it. */
    Reply part(int index) {
        return new Reply(raw instanceof List<?> list && index < list.size() ? list.get(index) : null);
    }

    /** Returns the value of a field of a map, which is nil if the reply lacks it. */
    Reply field(String name) {
        int index = 0;
        while (!part(index).isNil() && !name.equals(part(index).text())) index += 2;
        return part(index + 1);
    }

    /** Returns the reply in the form of {@link Kahuna#call}. */
    Object decoded() {
        return switch (raw) {
            case byte[] _ -> text();
            case List<?> _ -> parts().stream().map(Reply::decoded).toList();
            case JedisDataException error -> new ServerException(error.getMessage());
            case null, default -> raw;
        };
    }
}
