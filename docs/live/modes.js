// The second view: recorded trainings on the mixture. Its modes grow and fade as in docs/modes.png.

const NAMES = { dmd: "DMD, 1 step", sgts: "SGTS, 4 steps", phased: "Phased DMD, 4 steps" };
const EXTENT = 1.8; // half the side of a picture in the teacher's units
const RADIUS = 0.85; // of a circle that stands for all points
const SECONDS = 6; // for a whole training

const $ = (selector) => document.querySelector(selector);
const { means, weights, far, methods } = await fetch("modes.json").then((answer) => answer.json());
const steps = methods.dmd.map(({ step }) => step);
const slider = $("#step");
let timer = null;

/** A circle for each mode, as large as its share of the points. */
function circles(svg, shares, className) {
  return means.map(([x, y], k) => {
    const circle = document.createElementNS("http://www.w3.org/2000/svg", "circle");
    circle.setAttribute("cx", x);
    circle.setAttribute("cy", -y);
    circle.setAttribute("class", className);
    circle.style.r = `${RADIUS * Math.sqrt(shares[k])}px`;
    svg.append(circle);
    return circle;
  });
}

const pictures = Object.entries(methods).map(([method, frames]) => {
  const figure = $("#picture").content.firstElementChild.cloneNode(true);
  const [svg, title, caption] = ["svg", "strong", "span"].map((tag) => figure.querySelector(tag));
  svg.setAttribute("viewBox", `${-EXTENT} ${-EXTENT} ${2 * EXTENT} ${2 * EXTENT}`);
  title.textContent = NAMES[method];
  const discs = circles(svg, weights, "student");
  circles(svg, weights, "teacher");
  $(".pictures").append(figure);
  return { frames, discs, caption };
});

function show() {
  const now = slider.value;
  $("output").textContent = steps[now];
  for (const { frames, discs, caption } of pictures) {
    const { shares, wrong } = frames[now];
    discs.forEach((disc, k) => {
      disc.style.r = `${RADIUS * Math.sqrt(shares[k])}px`;
      disc.classList.toggle("far", Math.max(shares[k] / weights[k], weights[k] / shares[k]) > far);
    });
    caption.textContent = `${Math.round(100 * wrong)} % in the wrong mode`;
  }
}

function stop() {
  clearInterval(timer);
  timer = null;
  $("#replay").textContent = "Replay";
}

$("#replay").onclick = () => {
  if (timer) return stop();
  if (slider.value === slider.max) slider.value = 0;
  show();
  $("#replay").textContent = "Stop";
  timer = setInterval(
    () => {
      slider.value++;
      show();
      if (slider.value === slider.max) stop();
    },
    (1000 * SECONDS) / steps.length,
  );
};
slider.oninput = () => {
  stop();
  show();
};
slider.max = slider.value = steps.length - 1;
show();
