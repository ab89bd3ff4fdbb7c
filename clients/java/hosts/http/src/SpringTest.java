package fencepost.hosts;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.asyncDispatch;
import static org.springframework.test.web.servlet.request.MockMvcRequestBuilders.put;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.datatype.jdk8.Jdk8Module;
import fencepost.guard.FencingFilter;
import fencepost.guard.Sequencer;
import fencepost.guard.StaleTokenException;
import jakarta.servlet.http.HttpServletRequest;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.mock.web.MockHttpServletResponse;
import org.springframework.test.web.servlet.MockMvc;
import org.springframework.test.web.servlet.setup.MockMvcBuilders;
import org.springframework.web.bind.annotation.PutMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.filter.ShallowEtagHeaderFilter;
import org.springframework.web.util.UrlPathHelper;

@Timeout(120)
class SpringTest {
  private static final long MARK = (1L << 53) + 1;
  private final ObjectMapper json = new ObjectMapper().registerModule(new Jdk8Module());
  private final MockMvc mvc =
      MockMvcBuilders.standaloneSetup(new Controller())
          .addFilters(
              new ShallowEtagHeaderFilter(),
              new FencingFilter(request ->
                  UrlPathHelper.defaultInstance.getPathWithinApplication(request).substring(1)))
          .build();

  private MockHttpServletResponse send(String path, Sequencer sequencer) throws Exception {
    var request = put("/app/{path}", path).contextPath("/app");
    sequencer.headers().forEach(request::header);
    var result = mvc.perform(request).andReturn();
    if (result.getRequest().isAsyncStarted()) {
      result = mvc.perform(asyncDispatch(result)).andReturn();
    }
    return result.getResponse();
  }

  @ParameterizedTest
  @ValueSource(strings = {"direct", "future"})
  void keepsTheContractBelowAContextPath(String path) throws Exception {
    var valid = new Sequencer(MARK, path, Optional.of("prod"));
    assertEquals(valid, json.readValue(send(path, valid).getContentAsString(), Sequencer.class));
    assertEquals(403, send(path, new Sequencer(MARK, "other", Optional.empty())).getStatus());
    var stale = send(path, new Sequencer(MARK - 1, path, Optional.empty()));
    assertEquals(409, stale.getStatus());
    assertEquals(Long.toString(MARK), stale.getHeader("X-Required-Token"));
  }

  @Test
  void jacksonWritesTheExactTokensOfAnError() throws Exception {
    String text = new ObjectMapper().writeValueAsString(new StaleTokenException(7, MARK));
    assertTrue(text.contains("presented 7, required at least " + MARK), text);
  }

  @RestController
  static final class Controller {
    @PutMapping("/direct")
    Sequencer direct(HttpServletRequest request) {
      return write(FencingFilter.sequencer(request).orElseThrow());
    }

    @PutMapping("/future")
    CompletableFuture<Sequencer> future(HttpServletRequest request) {
      Sequencer sequencer = FencingFilter.sequencer(request).orElseThrow();
      return CompletableFuture.supplyAsync(() -> write(sequencer));
    }

    private static Sequencer write(Sequencer sequencer) {
      if (sequencer.token() < MARK) {
        throw new StaleTokenException(sequencer.token(), MARK);
      }
      return sequencer;
    }
  }
}
