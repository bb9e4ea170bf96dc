import static org.springframework.session.FindByIndexNameSessionRepository.PRINCIPAL_NAME_INDEX_NAME;

import jakarta.servlet.Filter;
import jakarta.servlet.http.Cookie;
import jakarta.servlet.http.HttpServletRequest;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.mock.web.MockHttpServletRequest;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.session.Session;
import org.springframework.session.data.redis.RedisIndexedSessionRepository;
import org.springframework.session.data.redis.config.annotation.web.http.RedisHttpSessionConfiguration;
import org.springframework.session.data.redis.config.annotation.web.http.RedisIndexedHttpSessionConfiguration;
import org.springframework.session.events.AbstractSessionEvent;

/** Sends requests through Spring Session's servlet filter. The argument names the repository: plain or indexed. */
public class SpringSessionApp {
    static final AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
    static final Set<String> events = ConcurrentHashMap.newKeySet();
    static boolean indexed;

    public static void main(String[] arguments) {
        try {
            indexed = arguments[0].equals("indexed");
            start();
            checkLoginAndLogout();
            checkExpiry();
            context.close();
            System.out.println("passed: Spring Session " + Session.class.getPackage().getImplementationVersion());
            System.exit(0);
        } catch (Throwable error) {
            error.printStackTrace();
            System.exit(1);
        }
    }

    /** Registers the configuration that EnableRedisHttpSession or EnableRedisIndexedHttpSession imports. */
    static void start() {
        var server = LettuceConnectionFactory.createRedisConfiguration(System.getenv("REDIS_URL"));
        context.registerBean(LettuceConnectionFactory.class, () -> new LettuceConnectionFactory(server));
        context.register(indexed ? RedisIndexedHttpSessionConfiguration.class : RedisHttpSessionConfiguration.class);
        context.addApplicationListener(event -> {
            if (event instanceof AbstractSessionEvent of) events.add(of.getClass().getSimpleName() + of.getSessionId());
        });
        context.refresh();
    }

    static void checkLoginAndLogout() throws Exception {
        var visitor = new Browser();
        visitor.request(request -> request.getSession().setAttribute("cart", "book"));
        expectEvent("SessionCreatedEvent", visitor.id);
        var before = new Browser();
        before.cookie = visitor.cookie;

        // As in Spring Security, a login changes the session's id, which renames its keys.
        visitor.request(request -> {
            request.changeSessionId();
            request.getSession().setAttribute(PRINCIPAL_NAME_INDEX_NAME, "ada");
        });
        visitor.request(request -> expect(request.getSession(false).getAttribute("cart"), "book"));
        before.request(request -> expect(request.getSession(false), null));
        expectSessionsOf("ada", Set.of(visitor.id));

        var id = visitor.id;
        visitor.request(request -> request.getSession().invalidate());
        visitor.request(request -> expect(request.getSession(false), null));
        expectEvent("SessionDeletedEvent", id);
        expectSessionsOf("ada", Set.of());
    }

    static void checkExpiry() throws Exception {
        var visitor = new Browser();
        visitor.request(request -> {
            request.getSession().setAttribute(PRINCIPAL_NAME_INDEX_NAME, "bob");
            request.getSession().setMaxInactiveInterval(3);
        });
        expectSessionsOf("bob", Set.of(visitor.id));
        Thread.sleep(3100);
        // Nothing has touched the session, so the server must announce its expiry by itself.
        expectEvent("SessionExpiredEvent", visitor.id);
        expectSessionsOf("bob", Set.of());
        visitor.request(request -> expect(request.getSession(false), null));
    }

    /** Keeps its cookie even after a logout, so that only the server can end the session. */
    static class Browser {
        Cookie cookie;
        String id;

        void request(Consumer<HttpServletRequest> handler) throws Exception {
            var request = new MockHttpServletRequest();
            var response = new MockHttpServletResponse();
            if (cookie != null) request.setCookies(cookie);
            context.getBean(Filter.class).doFilter(request, response, (wrapped, unused) -> {
                var http = (HttpServletRequest) wrapped;
                handler.accept(http);
                if (http.getSession(false) != null) id = http.getSession().getId();
            });
            var received = response.getCookie("SESSION");
            if (received != null && received.getMaxAge() != 0) cookie = received;
        }
    }

    static void expectEvent(String kind, String id) throws Exception {
        if (indexed) eventually(() -> events.contains(kind + id) ? kind : "only " + events, kind);
    }

    static void expectSessionsOf(String user, Set<String> ids) throws Exception {
        if (!indexed) return;
        eventually(() -> context.getBean(RedisIndexedSessionRepository.class).findByPrincipalName(user).keySet(), ids);
    }

    static void eventually(Callable<Object> read, Object expected) throws Exception {
        for (int i = 0; i < 450 && !expected.equals(read.call()); i++) Thread.sleep(100);
        expect(read.call(), expected);
    }

    static void expect(Object actual, Object expected) {
        if (!Objects.equals(actual, expected)) throw new AssertionError("expected " + expected + ", got " + actual);
    }
}
